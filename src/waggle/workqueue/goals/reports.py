"""The words for how a goal has ended, and for how its test has done."""

from __future__ import annotations

from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.votes.skipped_tests import describe_skipped_tests
from waggle.workqueue.records.goals import GoalReport, GoalRun


def describe_end(report: GoalReport, number: int, rounds_max: int) -> str:
    """Return how a goal has ended in the round `number`, and what it still lacks."""
    text = f"{report.state} in round {number} of {rounds_max}"
    if report.reason:
        text += f": {report.reason}"
    if report.missing:
        text += f". Still missing: {'; '.join(report.missing)}"
    return text


def format_skips(run: GoalRun | None) -> str:
    """Return what follows the claim that `run` passed: its skipped tests, or "" if it has none."""
    if run is None or run.skipped_tests is None:
        return ""
    return f"; {describe_skipped_tests(run.skipped_tests)}"


def format_ignored_edits(run: GoalRun | None) -> str:
    """Return what follows the claim that `run` passed, if it used older files than its commit."""
    if run is None or not (run.passed and run.uncounted):
        return ""
    names = format_truncated_list(run.uncounted, 3)
    command = f"waggle task edit {shorten_id(run.question)} --goal-test CMD"
    return f"; it ran with an older version of {names}, until `{command}` takes the new one"


def describe_run(run: GoalRun) -> str:
    """Return the outcome of one `run` of a goal's test."""
    if run.problem:
        return f"the goal's test cannot start: {run.problem}"
    if run.passed and run.is_first:
        claim = "the goal's test already passes, so it cannot show that the work was done"
        return claim + format_skips(run)
    if run.passed:
        return f"the goal's test passed{format_skips(run)}{format_ignored_edits(run)}"
    if run.machine_sign and run.is_first:
        return (
            f"the goal's test may fail because of this machine: {run.machine_sign}. Its failures "
            "are therefore not expected, and can block changes"
        )
    return f"the goal's test does not pass: {run.failure}"
