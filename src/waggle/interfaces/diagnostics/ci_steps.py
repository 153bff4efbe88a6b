"""List every step of the project's CI with its state. This module runs none of them."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from waggle.base.utils.text import format_count, sanitize_line
from waggle.core.votes.doubts import advise_on_missing_steps
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    Diagnosis,
    make_note,
    make_ok,
    make_warning,
)
from waggle.testrunner.discovery.ci_coverage import ProjectCheck, strip_fingerprint
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.ci_outcome import (
    CiStepOutcome,
    find_missing_steps,
    list_missing_steps,
)
from waggle.workqueue.settings.detection import (
    build_proposal,
    describe_check,
    summarize_unrun_checks,
)
from waggle.workqueue.settings.policy import POLICY_FILE, WorkPolicy

LINE_CHARS_MAX = 300
_SETTLED_CODE = "ci-steps"
_HOW_TO_SETTLE = f"""\
To run one, add its command to `tests`, `slow_tests` or `setup` in {POLICY_FILE}, with the same
directory and variables. `waggle init` proposes commands for those without a remark in parentheses.
If a command of yours checks the same in another way, say so in `tests`, with the key in quotes
above: `{{ run = "COMMAND", replaces = ["KEY"] }}`. Only that settles an action, an unread file, or
a step with a value that only CI knows.
To leave one out, add `"KEY" = "the reason"` below `[skipped]`.
A key is FILE/JOB/STEP; FILE/JOB skips the rest of a job, and FILE the rest of a file."""
_STATE_LABELS = {"no check": "no check", "run": "run", "skipped": "left out"}


def check_ci_steps(
    checkout: Checkout, settings: WorkPolicy, outcomes: Sequence[CiStepOutcome] | None = None
) -> Diagnoses:
    """Yield the steps that `settings` settle, those that are not run, and unused keys.

    `outcomes` say what becomes of the steps if the project names no tests.
    """
    all_checks = checks = build_proposal(checkout, settings).checks
    if outcomes is not None:
        yield from _report_outcomes(outcomes, settings)
        reported = {outcome.keys for outcome in outcomes}
        checks = [
            check for check in checks if check.state == "skipped" or check.keys not in reported
        ]
        shipping = [check for check in checks if check.state == "not run" and not check.is_package]
        for check in shipping:
            yield make_ok(_SETTLED_CODE, f"CI, never run (a deployment or a bot): {check.keys[-1]}")
        checks = [check for check in checks if check not in shipping]
    for state in ("no check", "run", "replaced", "skipped"):
        yield from _report_settled([check for check in checks if check.state == state])
    yield from _report_missing_commands(checks)
    if unrun := [check for check in checks if check.state == "not run"]:
        lines = [*_list_unrun(unrun), _HOW_TO_SETTLE]
        yield make_warning("unrun-checks", summarize_unrun_checks(unrun), "\n".join(lines))
    yield from _check_replacements(checks, settings)
    keys = {key for check in all_checks for key in check.keys}
    for key in sorted(settings.skipped.keys() - keys):
        yield make_warning(
            "unused-skip",
            f'"{sanitize_line(key)}" in [skipped] matches no step that CI runs for a change',
            f"Remove it from {POLICY_FILE}, or use a key that `waggle doctor` prints.",
        )


def _report_outcomes(outcomes: Sequence[CiStepOutcome], settings: WorkPolicy) -> Diagnoses:
    """Yield the steps that a race or worker runs by itself, may run, and cannot run."""
    for step in outcomes:
        key, commands = (
            step.keys[-1],
            ", ".join(f"`{sanitize_line(item)}`" for item in step.commands),
        )
        if not step.problem:
            yield make_ok(_SETTLED_CODE, f"CI, run: {key}: {commands or 'the detected tests'}")
        elif commands:
            yield make_ok(_SETTLED_CODE, f"CI, run in part: {key}: {commands}")
    if untried := [step.keys[-1] for step in outcomes if not step.is_tried]:
        yield make_note(
            "untried-steps",
            "a race or worker tries these steps of your CI on the unchanged code, and adds those "
            f"that pass to the detected tests: {', '.join(untried)}",
            "To try them now, run `waggle doctor` without --quick.",
        )
    missing = [step for step in list_missing_steps(outcomes, settings.skipped) if step.is_tried]
    if doubt := find_missing_steps(missing, ()):
        lines = [f'"{step.keys[-1]}": {step.problem}' for step in missing]
        yield make_warning(
            "missing-steps",
            f"waggle cannot run {format_count(len(missing), 'step')} of your CI here, so `--land` "
            "lands nothing",
            "\n".join((*lines, advise_on_missing_steps(doubt))),
        )


def mark_steps_unverified(findings: Sequence[Diagnosis]) -> list[Diagnosis]:
    """Return `findings` with its settled steps as one note, because their commands may not work."""
    settled = [finding for finding in findings if finding.code == _SETTLED_CODE]
    if not settled:
        return list(findings)
    lines = ["the settings declare the following, but did not pass verification:"]
    lines += [finding.what for finding in settled]
    next_step = (
        "Your settings cover these steps of your CI, but waggle could not confirm that their "
        "commands work. Fix the errors in this report, and then run `waggle doctor` again."
    )
    note = make_note(_SETTLED_CODE, "\n".join(lines), next_step)
    start = findings.index(settled[0])
    rest = [finding for finding in findings[start:] if finding.code != _SETTLED_CODE]
    return [*findings[:start], note, *rest]


def _report_settled(checks: Sequence[ProjectCheck]) -> Diagnoses:
    """Yield one line for the steps of a job that have the same state for the same reason."""
    groups = groupby(checks, lambda check: (_label_state(check), check.job_key, check.reason))
    for (label, job, reason), group in groups:
        details = (job, ", ".join(check.name for check in group), sanitize_line(reason))
        yield make_ok(_SETTLED_CODE, f"CI, {label}: {': '.join(filter(None, details))}")


def _report_missing_commands(checks: Sequence[ProjectCheck]) -> Diagnoses:
    """Show what each replaced step runs that the settings do not, since it may be a check."""
    for check in checks:
        if check.missing_commands:
            lines = [f'"{check.keys[-1]}" is replaced, but no command has these lines of it:']
            lines += [f"  {sanitize_line(line, LINE_CHARS_MAX)}" for line in check.missing_commands]
            next_step = "If one checks what your commands do not, add it to `tests`."
            yield make_note("replaced-lines", "\n".join(lines), next_step)


def _label_state(check: ProjectCheck) -> str:
    if check.state == "replaced":
        return f"replaced by `{sanitize_line(check.replacement)}`"
    return _STATE_LABELS[check.state]


def _list_unrun(unrun: Sequence[ProjectCheck]) -> list[str]:
    lines = [describe_check(check) for check in unrun if not check.is_automation]
    if others := [describe_check(check) for check in unrun if check.is_automation]:
        lines += ["These look like deployments or bots, and are not run either:", *others]
    return lines


def _check_replacements(checks: Sequence[ProjectCheck], settings: WorkPolicy) -> Diagnoses:
    """Warn of each entry of `replaces` whose step has changed, is gone, or is not watched."""
    entries = {entry for entries in settings.replaced_steps.values() for entry in entries}
    for check in checks:
        if not check.replacement or entries.intersection(check.pinned_keys):
            continue
        key = check.keys[-1]
        command = sanitize_line(check.replacement)
        update = f'write the entry in `replaces` as "{check.pinned_key}"'
        if check.state == "replaced":
            message = (
                f'waggle will not notice if the CI step "{key}" changes, although your command '
                f"`{command}` stands in for it"
            )
            yield make_warning("unpinned-step", message, f"To be warned, {update}.")
        else:
            message = f'"{key}" has changed since `{command}` was declared to replace it'
            next_step = f"If the command still checks the same, {update}."
            yield make_warning("changed-step", message, next_step)
    known = {key for check in checks for key in (check.keys[-1], *check.pinned_keys)}
    for entry in sorted(entries - known):
        if strip_fingerprint(entry) not in known:
            yield make_warning(
                "unused-replacement",
                f'"{sanitize_line(entry)}" in `replaces` is not the key of a step that CI runs for '
                "a change",
                f"Remove it from {POLICY_FILE}, or use a key that `waggle doctor` prints. The key "
                "of a whole job or file does not count.",
            )
