"""The reports that say how a goal has ended: their words, and whether they still hold."""

from __future__ import annotations

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task, list_tasks_by_id, read_task_fields
from waggle.core.votes.rulings import list_tasks_rejected_since
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.workqueue.integration.goal_chains import Goal
from waggle.workqueue.records.goals import GoalReport, RecordedGoalReport


def is_outdated(space: LocalSpace, goal: Goal, report: RecordedGoalReport) -> bool:
    """Return whether a person has changed anything that `report` went by.

    Only a worker can tell what that means for the goal, and it then reports again.
    """
    db = space.refresh_view()
    chosen = AnswerReader(space).read_decision(find_task(db, goal.question)).chosen
    if report.body.chosen != (chosen.id if chosen else None):
        return True
    if not list_tasks_rejected_since(db, timestamp_to_millis(report.at)).isdisjoint(goal.tasks):
        return True
    for task in list_tasks_by_id(db, (*goal.tasks, *goal.questions)):
        texts = read_task_fields(db, task.id, "title", "prompt").values()
        if any(text.latest_head.at > report.at for text in texts):
            return True
    return False


def describe_end(report: GoalReport, number: int, rounds_max: int) -> str:
    """Return how a goal has ended in the round `number`, and what it still lacks."""
    text = f"{report.state} in round {number} of {rounds_max}"
    if report.reason:
        text += f": {report.reason}"
    if report.missing:
        text += f". Still missing: {'; '.join(report.missing)}"
    return text
