"""The text that an agent gets about the steps of CI and about its draft.

The next steps of a finding are for the user, who has options and can excuse a whole command. The
agent can only edit `.waggle.toml`, so it gets the facts of a run without them. Rewording such a
finding therefore changes a prompt: explain it to the user in its next step instead.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from waggle.base.utils.text import replace_control_chars, sanitize_line, truncate_text
from waggle.interfaces.diagnostics.baseline import WORKER_WARNINGS_TITLE
from waggle.interfaces.diagnostics.findings import Diagnosis, format_diagnoses
from waggle.testrunner.discovery.ci_coverage import ProjectCheck
from waggle.testrunner.discovery.step_matching import list_relevant_variables

SCRIPT_CHARS_MAX = 1500
"""The most characters of one step's script that a prompt quotes."""
STEPS_CHARS_MAX = 40_000
"""Beyond this, a prompt has only the keys of the remaining steps."""
FAILING_NAMES_MAX = 30
DRAFT_CODE = "draft"
"""The code of the findings that are written for the agent."""
_ADVICE_FOR_AGENT = frozenset(
    {DRAFT_CODE, "changed-step", "replaced-lines", "unused-replacement", "unused-skip"}
)
_LEFT_TO_USER = frozenset({"unrun-checks", "unpinned-step", "presets"})


def format_steps(checks: Iterable[ProjectCheck]) -> str:
    """Return the key of each of `checks`, with its directory, variables and script."""
    parts = []
    size = 0
    for check in checks:
        part = f'"{check.keys[-1]}"'
        if size < STEPS_CHARS_MAX:
            part += "".join(f"\n    {line}" for line in _describe_step(check))
        size += len(part)
        parts.append(part)
    return "\n".join(parts) or "waggle found none."


def _describe_step(check: ProjectCheck) -> Iterator[str]:
    step = check.step
    if step.unread:
        yield f"not read: {sanitize_line(step.unread)}"
    if step.condition:
        yield f"note: {step.condition}"
    if step.action:
        yield f"uses: {sanitize_line(step.action)}"
    for name, value in step.inputs.items():
        yield f"with: {sanitize_line(f'{name}={value}')}"
    if not step.script:
        return
    if step.directory:
        yield f"directory: {sanitize_line(step.directory)}"
    for name, value in list_relevant_variables(step.variables):
        yield f"variable: {sanitize_line(f'{name}={value}')}"
    for line in truncate_text(step.script.strip(), SCRIPT_CHARS_MAX).splitlines():
        yield f"| {replace_control_chars(line)}"


def format_findings(findings: Iterable[Diagnosis]) -> Iterator[str]:
    """Yield the lines of `findings`, with only the next steps that an agent can take."""
    for finding in findings:
        if finding.code in _ADVICE_FOR_AGENT:
            yield from format_diagnoses([finding])
        elif finding.code not in _LEFT_TO_USER and finding.what != WORKER_WARNINGS_TITLE:
            yield from format_diagnoses([replace(finding, next_step="")])


def format_result(
    findings: Sequence[Diagnosis], failing: Sequence[str], unrun: Sequence[ProjectCheck]
) -> str:
    """Return the `findings` about a draft, its `failing` tests, and the steps it leaves open."""
    # An application has dozens of findings that are fine, which would bury the one error.
    errors_first = sorted(findings, key=lambda finding: finding.severity != "error")
    lines = list(format_findings(errors_first))
    if failing:
        lines.append(f"{len(failing)} failing, by the names that waggle knows:")
        lines += [f"    {sanitize_line(name, 500)}" for name in failing[:FAILING_NAMES_MAX]]
    if unrun:
        lines.append("These steps are not run. Put each into `replaces` or `[skipped]`:")
        lines.append(format_steps(unrun))
    return "\n".join(lines)
