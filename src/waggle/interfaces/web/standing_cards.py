"""Goals and routines as the overview shows them, in the words of `status`."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.interfaces.commands import goal_status, routine_status
from waggle.interfaces.commands.routine_status import PeriodStatus, RoutineStatus
from waggle.workqueue.goals.goal_state import GoalStatus


class GoalCard(Struct, frozen=True):
    """A goal with the sentences about it."""

    status: GoalStatus
    task_count: str
    next_step: str


class RoutineCard(Struct, frozen=True):
    """A routine with the sentences about it."""

    status: RoutineStatus
    last: PeriodStatus | None
    notes: list[str]


def list_goal_cards(space: LocalSpace) -> list[GoalCard]:
    return [
        GoalCard(goal, goal_status.describe_task_count(goal), goal_status.describe_next_step(goal))
        for goal in goal_status.list_goal_statuses(space)
    ]


def list_routine_cards(space: LocalSpace) -> list[RoutineCard]:
    return [
        RoutineCard(item, routine_status.find_last_run(item), routine_status.list_notes(item))
        for item in routine_status.list_routine_statuses(space)
    ]


def count_troubled_cards(goals: Sequence[GoalCard], routines: Sequence[RoutineCard]) -> int:
    """Return how many goals have stopped and schedules are invalid.

    A routine's failed task is among the overview's problems already.
    """
    stopped = sum(card.status.state == "stopped" for card in goals)
    return stopped + sum(bool(card.status.problem) for card in routines)
