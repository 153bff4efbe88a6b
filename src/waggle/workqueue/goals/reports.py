"""The words for how a goal has ended."""

from __future__ import annotations

from waggle.workqueue.records.goals import GoalReport


def describe_end(report: GoalReport, number: int, rounds_max: int) -> str:
    """Return how a goal has ended in the round `number`, and what it still lacks."""
    text = f"{report.state} in round {number} of {rounds_max}"
    if report.reason:
        text += f": {report.reason}"
    if report.missing:
        text += f". Still missing: {'; '.join(report.missing)}"
    return text
