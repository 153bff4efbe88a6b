"""Tell the steps of CI that may check a change from deployments and bots. Pure.

This only keeps summaries short. Any sign of a check outweighs the others, an unknown step counts as
a check, and every step is listed whatever it looks like.
"""

from __future__ import annotations

import posixpath
import re

from waggle.testrunner.discovery.check_trace import CHECK_NAME, SCRIPT_CHARS_MAX
from waggle.testrunner.discovery.ci_workflows import CiJob, CiStep
from waggle.testrunner.ecosystems.inspection.checks import identify_tool

_AUTOMATION_NAME = re.compile(
    r"(?i)(?<![a-z])(?:deploy\w*|publish\w*|releases?|notify|notifications?|labell?ers?|labels?"
    r"|stale|triage|greetings?|welcome|dependabot|renovate|auto[ -]?(?:merge|assign|approve)"
    r"|backport|netlify|vercel)(?![a-z])"
)
_LATEST = re.compile(r"(?i)latest")
"""This word ends in "test"."""


def _looks_like_check(job: CiJob, step: CiStep) -> bool:
    """Return whether `step` runs a known test runner or linter, or is named like a check."""
    script = step.script[:SCRIPT_CHARS_MAX]
    if any(identify_tool(line)[0] for line in script.splitlines()):
        return True
    text = f"{job.name} {step.name} {step.action} {script}"
    return bool(CHECK_NAME.search(_LATEST.sub("", text)))


def is_automation(job: CiJob, step: CiStep) -> bool:
    """Return whether `step` or its `job` says that it deploys or manages the repository."""
    names = " ".join((posixpath.basename(job.file), job.name, step.name, step.action))
    is_named_so = bool(job.environment or _AUTOMATION_NAME.search(names))
    return is_named_so and not _looks_like_check(job, step)
