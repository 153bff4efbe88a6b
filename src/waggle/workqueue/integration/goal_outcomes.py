"""Whether the report on a goal still holds, and what waits until the goal is met.

A round's question is done with any answer, even no. Whoever depends on it means the goal.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.effect_tasks import list_all_dependencies
from waggle.core.state.task_entries import Field
from waggle.core.state.task_lists import list_direct_dependents
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id, read_task_fields
from waggle.core.votes.candidates import list_landable
from waggle.core.votes.rulings import list_tasks_rejected_since
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.workqueue.integration.goal_chains import (
    Goal,
    list_goals,
    read_person_decision,
)
from waggle.workqueue.integration.goal_steering import has_unapplied_steering
from waggle.workqueue.integration.model import QueuedTask
from waggle.workqueue.records.branch import read_landing_records
from waggle.workqueue.records.goals import (
    GoalCheck,
    RecordedGoalReport,
    find_latest_report,
    list_timed_checks,
)


def is_outdated(space: LocalSpace, goal: Goal, report: RecordedGoalReport) -> bool:
    """Return whether a person has changed anything that `report` went by.

    Only a worker can tell what that means for the goal, and it then reports again.
    """
    db = space.refresh_view()
    if report.body.edits != goal.edits or is_last_check_undone(space.read_snapshot(), goal):
        return True
    chosen = AnswerReader(space).read_decision(find_task(db, goal.question)).chosen
    if report.body.chosen != (chosen.id if chosen else None) or has_unapplied_steering(space, goal):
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


def is_check_undone(view: ViewSnapshot, at: int, check: GoalCheck) -> bool:
    """Return whether a person has kept a change from landing that `check` has gone by."""
    if not check.borrowed:
        return False
    lost = list_tasks_rejected_since(view.db, timestamp_to_millis(at) + 1) & {*check.borrowed}
    tasks = list_tasks_by_id(view.db, check.borrowed)
    lost.update(task.id for task in tasks if task.state == "dropped" or not task.visible)
    if not lost:
        return False
    changes = list_landable(view, lost)
    landed = filter_landed(view, [change.id for change in changes])
    return bool(lost - {change.task for change in changes if change.id in landed})


def is_last_check_undone(view: ViewSnapshot, goal: Goal) -> bool:
    """Return whether `goal` was last checked on work that will not all land."""
    checks = list_timed_checks(view, goal.question)
    return bool(checks) and is_check_undone(view, *checks[-1])


def filter_landed(view: ViewSnapshot, changes: Sequence[str]) -> set[str]:
    """Return those of `changes` whose landing the log records."""
    records = read_landing_records(view, candidates=changes).items()
    return {change for change, steps in records if any(item.step == "landed" for item in steps)}


def count_wanted_tasks(db: sqlite3.Connection, goal: Goal) -> int:
    """Return how many tasks of `goal` are neither dropped nor removed."""
    tasks = list_tasks_by_id(db, goal.tasks)
    return sum(task.visible and task.state != "dropped" for task in tasks)


def list_needed_work(space: LocalSpace, tasks: Sequence[Task]) -> list[str]:
    """Return all that `tasks` depend on, including the later rounds of the goals among that."""
    view = space.read_snapshot()
    goals = list_goals(view)
    needed = list_all_dependencies(view.db, tasks)
    for task in tasks:
        reached = list_all_dependencies(view.db, [task]) if goals else []
        for goal in list_awaited_goals(view.db, goals, task.id, reached):
            question = find_task(view.db, goal.question)
            needed += [question.id, *list_all_dependencies(view.db, [question])]
    return list(dict.fromkeys(needed))


def list_unmet_questions(space: LocalSpace, task: str, needed: Collection[str]) -> set[str]:
    """Return the questions among the tasks that `task` has `needed` whose goal is not met."""
    view = space.read_snapshot()
    awaited = list_awaited_goals(view.db, list_goals(view), task, needed)
    unmet = [goal for goal in awaited if not is_met(space, goal)]
    return {question for goal in unmet for question in goal.questions if question in needed}


def hold_goal_dependents(
    space: LocalSpace, tasks: Mapping[str, QueuedTask]
) -> dict[str, QueuedTask]:
    """Return `tasks`, with a hold on those that depend on a goal that is not met."""
    view = space.read_snapshot()
    goals = list_goals(view)
    held = dict(tasks)
    for task in tasks.values() if goals else ():
        if task.hold or task.dropped or task.done_manually:
            continue
        for goal in list_awaited_goals(view.db, goals, task.id, task.depends):
            if not is_met(space, goal):
                reason = (
                    f"This task depends on the goal {shorten_id(goal.question)}, and waits until "
                    "that goal is met."
                )
                held[task.id] = replace(task, hold=reason)
    return held


def list_awaited_goals(
    db: sqlite3.Connection, goals: Sequence[Goal], task: str, needed: Collection[str]
) -> list[Goal]:
    """Return the `goals` that have a question among `needed`, unless they need `task` in turn."""
    awaited = []
    for goal in goals:
        questions = goal.questions
        if not any(question in needed for question in questions):
            continue
        if task in questions or task in goal.tasks:
            continue
        # A person may have made it a part of the goal, which would then wait for itself.
        if task not in list_all_dependencies(db, list_tasks_by_id(db, questions)):
            awaited.append(goal)
    return awaited


def list_awaiting_tasks(space: LocalSpace, question: str) -> list[str]:
    """Return the tasks that depend directly on the goal that has `question`, in any round."""
    view = space.read_snapshot()
    goals = [goal for goal in list_goals(view) if question in goal.questions]
    questions = [item for goal in goals for item in goal.questions]
    dependents = {task for item in questions for task in list_direct_dependents(view.db, item)}
    return [task for task in dependents if list_awaited_goals(view.db, goals, task, questions)]


def is_met(space: LocalSpace, goal: Goal) -> bool:
    """Return whether `goal` is met, or a person has closed it as done."""
    view = space.read_snapshot()
    decision, _ = read_person_decision(view, goal)
    if decision:
        return decision == "closed"
    report = find_latest_report(view, goal.question)
    if report is None or report.body.state != "met":
        return False
    return not is_outdated(space, goal, report)
