"""Sorts tasks into the groups of the task list, in which a goal is one row. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, get_args

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.text import shorten_id
from waggle.core.state.task_stage import ENDED_STAGES, get_stage_tone
from waggle.interfaces.commands.output.goal_text import describe_task_count
from waggle.interfaces.web.task_cards import TaskCard
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.goal_status import describe_stage

TaskGroup = Literal["Needs you", "In progress", "To do", "Ready to land", "Finished"]
GROUPS: tuple[TaskGroup, ...] = get_args(TaskGroup)


class ListedGoal(Struct, frozen=True, kw_only=True):
    """A goal, and the tasks that are behind its row."""

    task: str
    """The question through which a person controls it."""
    title: str
    members: Sequence[str]
    """The tasks and the questions of all its rounds."""
    status: GoalStatus | None = None
    """None if it was dropped or closed, or was met long ago."""
    is_waiting: bool = False
    """Whether nobody is working on it."""


class TaskListRow(Struct, frozen=True, kw_only=True):
    """A task or a goal in the list."""

    card: TaskCard
    group: TaskGroup
    title: str
    goal_progress: str = ""
    """For a goal, what it shows in place of the stage of its question."""
    is_behind_goal: bool = False
    """Whether only a search shows it."""


def choose_group(card: TaskCard) -> TaskGroup:
    """Return the group that shows the task of `card`."""
    if card.item:
        return "Needs you"
    # A denial has left the inbox, because a person has decided.
    if card.stage == "refused":
        return "Finished"
    tone = get_stage_tone(card.stage)
    if tone in {"warn", "lost"}:
        return "Needs you"
    if tone == "running" or card.stage == "unjudged":
        return "In progress"
    if card.stage in {"accepted", "held"}:
        return "Ready to land"
    return "Finished" if card.stage in ENDED_STAGES else "To do"


def group_rows(
    cards: Sequence[TaskCard], goals: Iterable[ListedGoal], query: str = ""
) -> dict[TaskGroup, list[TaskListRow]]:
    """Return the rows that match `query` by group, in the order of `cards`."""
    rows = {
        card.task: TaskListRow(card=card, group=choose_group(card), title=card.title)
        for card in cards
    }
    for goal in goals:
        if goal.task in rows:  # otherwise it was removed
            rows |= _fold_goal(goal, rows)
    groups: dict[TaskGroup, list[TaskListRow]] = {group: [] for group in GROUPS}
    for row in rows.values():
        is_shown = _matches_query(row, query) if query else not row.is_behind_goal
        if is_shown:
            groups[row.group].append(row)
    return groups


def count_tasks_behind_goals(cards: Iterable[TaskCard], shown: Iterable[TaskListRow]) -> int:
    """Return how many of `cards` are ready to land, but have none of the rows `shown`."""
    ready = {card.task for card in cards if choose_group(card) == "Ready to land"}
    return len(ready - {row.card.task for row in shown})


def _fold_goal(goal: ListedGoal, rows: Mapping[str, TaskListRow]) -> dict[str, TaskListRow]:
    """Return the row of `goal` in place of that of its question, and its other rows behind it."""
    members = [rows[task] for task in goal.members if task in rows and task != goal.task]
    folded = {
        row.card.task: replace(row, is_behind_goal=_is_behind_goal(row, goal)) for row in members
    }
    question = rows[goal.task]
    if goal.status is None:
        group = question.group
        progress: str = question.card.stage
    else:
        group = _choose_goal_group(goal, goal.status, question, members)
        stage = describe_stage(goal.status, is_waiting=goal.is_waiting)
        progress = f"{stage} · {describe_task_count(goal.status)}"
    folded[goal.task] = replace(question, group=group, title=goal.title, goal_progress=progress)
    return folded


def _is_behind_goal(row: TaskListRow, goal: ListedGoal) -> bool:
    if row.group == "Needs you":
        return False
    if goal.status:
        return True
    # The row of a goal that has ended does not tell that one of its tasks can still run or land.
    return row.group == "Finished" or row.card.stage == "waiting"


def _choose_goal_group(
    goal: ListedGoal, status: GoalStatus, question: TaskListRow, members: Sequence[TaskListRow]
) -> TaskGroup:
    member_groups = {row.group for row in members}
    if question.card.item or status.state in {"stopped", "paused"}:
        return "Needs you"
    if status.state == "met":
        return "Ready to land" if "Ready to land" in member_groups else "Finished"
    if goal.is_waiting and member_groups <= {"To do"}:
        return "To do"
    return "In progress"


def _matches_query(row: TaskListRow, query: str) -> bool:
    """Return whether `query` is the id or the stage of `row`, or its words are in the title."""
    query = query.casefold()
    if query == row.card.stage or query.startswith(shorten_id(row.card.task)):
        return True
    return all(word in row.title.casefold() for word in query.split())
