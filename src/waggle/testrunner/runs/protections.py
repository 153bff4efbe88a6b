"""Name the protections that are off for a test command. Pure."""

from __future__ import annotations

from waggle.base.utils.text import sanitize_line
from waggle.testrunner.ecosystems.inspection.runners import is_static_check
from waggle.testrunner.runs import reporting
from waggle.testrunner.runs.reporting import ReportingMode
from waggle.testrunner.runs.results import TestResults

COMMAND_CHARS_MAX = 64
"""A verdict cuts a caveat at 200 characters, and the sentence must keep its end."""
_RISK = "a test runner rigged to pass would go unnoticed"


def list_missing_protections(
    command: str, reporting_mode: ReportingMode, results: TestResults | None
) -> list[str]:
    """Return a sentence for each protection that a run of `command` with `results` lacked."""
    if is_static_check(command):
        return []
    name = f"`{sanitize_line(command, COMMAND_CHARS_MAX)}`"
    if results is None or not results.outcomes:
        is_bare = reporting_mode == reporting.WITHOUT_REPORTERS
        cause = "does not tolerate test reporters" if is_bare else "reported no test names"
        return [f"{name} {cause}, so only its exit status and output count, and {_RISK}"]
    if results.canaries_ok or results.outcomes.keys() <= results.unloaded.keys():
        return []  # a runner that cannot load its tests does not reach the canaries either
    cause = "ran without" if reporting_mode == reporting.WITH_CANARIES else "does not tolerate"
    return [f"{name} {cause} the extra tests that waggle adds, so {_RISK}"]
