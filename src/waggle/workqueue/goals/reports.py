"""The words for how a goal has ended, and for how its test has done."""

from __future__ import annotations

from waggle.workqueue.records.goals import GoalReport, GoalRun


def describe_end(report: GoalReport, number: int, rounds_max: int) -> str:
    """Return how a goal has ended in the round `number`, and what it still lacks."""
    text = f"{report.state} in round {number} of {rounds_max}"
    if report.reason:
        text += f": {report.reason}"
    if report.missing:
        text += f". Still missing: {'; '.join(report.missing)}"
    return text


def describe_run(run: GoalRun) -> str:
    """Return the outcome of one `run` of a goal's test."""
    if run.problem:
        return f"the goal's test cannot start: {run.problem}"
    if run.passed and run.is_first:
        return "the goal's test already passes, so it cannot show that the work was done"
    if run.passed:
        return "the goal's test passed"
    if run.machine_sign and run.is_first:
        return (
            f"the goal's test may fail because of this machine: {run.machine_sign}. Its failures "
            "are therefore not expected, and can block changes"
        )
    return f"the goal's test does not pass: {run.failure}"
