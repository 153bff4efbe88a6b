"""The reports that say how a goal has ended: their words, and whether they still hold."""

from __future__ import annotations

import sqlite3

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_entries import Field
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
    if report.body.wanted != count_wanted_tasks(db, goal):
        return True
    for task in list_tasks_by_id(db, (*goal.tasks, *goal.questions)):
        # A task that is marked as done later was accepted already, but a reopened one is not.
        names: tuple[Field, ...] = ("title", "prompt", "note")
        if task.state == "open":
            names += ("state",)
        fields = read_task_fields(db, task.id, *names).values()
        if any(field.latest_head.at > report.at for field in fields):
            return True
    return False


def count_wanted_tasks(db: sqlite3.Connection, goal: Goal) -> int:
    """Return how many tasks of `goal` are neither dropped nor removed."""
    tasks = list_tasks_by_id(db, goal.tasks)
    return sum(task.visible and task.state != "dropped" for task in tasks)


def describe_end(report: GoalReport, number: int, rounds_max: int) -> str:
    """Return how a goal has ended in the round `number`, and what it still lacks."""
    text = f"{report.state} in round {number} of {rounds_max}"
    if report.reason:
        text += f": {report.reason}"
    if report.missing:
        text += f". Still missing: {'; '.join(report.missing)}"
    return text
