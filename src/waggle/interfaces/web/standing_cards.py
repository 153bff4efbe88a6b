"""Goals and routines as the web UI shows them, in the words of `status`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.interfaces.commands import goal_status, routine_status
from waggle.interfaces.commands.routine_status import PeriodStatus, RoutineStatus
from waggle.interfaces.commands.stage_reader import read_stages
from waggle.interfaces.commands.task_stage import TaskStage
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.integration.goal_chains import list_goals


class GoalCard(Struct, frozen=True):
    """A goal with the sentences about it."""

    status: GoalStatus
    task_count: str
    next_step: str


class GoalPage(Struct, frozen=True):
    """A goal with the tasks of each round. The last task of a round is its question."""

    card: GoalCard
    rounds: Sequence[Sequence[Task]]
    stages: Mapping[str, TaskStage]


class RoutineCard(Struct, frozen=True):
    """A routine with the sentences about it."""

    status: RoutineStatus
    last: PeriodStatus | None
    notes: list[str]


def list_goal_cards(space: LocalSpace) -> list[GoalCard]:
    return [_build_goal_card(goal) for goal in goal_status.list_goal_statuses(space)]


def _build_goal_card(goal: GoalStatus) -> GoalCard:
    task_count = goal_status.describe_task_count(goal)
    return GoalCard(goal, task_count, goal_status.describe_next_step(goal))


def find_goal_page(space: LocalSpace, task: Task) -> GoalPage | None:
    """Return the goal that `task` checks, or None if it checks none that is still listed."""
    view = space.read_snapshot()
    goal = next((goal for goal in list_goals(view) if task.id in goal.questions), None)
    if goal is None:
        return None
    status = goal_status.index_goals_by_question(space).get(task.id)
    if status is None:
        return None
    tasks = {item.id: item for item in list_tasks_by_id(view.db, [*goal.tasks, *goal.questions])}
    rounds = [
        [tasks[member] for member in (*item.tasks, item.question) if member in tasks]
        for item in goal.rounds
    ]
    return GoalPage(_build_goal_card(status), rounds, read_stages(space, list(tasks.values())))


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
