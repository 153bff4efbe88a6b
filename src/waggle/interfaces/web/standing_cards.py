"""Goals and routines as the web UI shows them, in the words of `status`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state.task_stage import TaskStage
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.interfaces.commands.attention.reader import Attention
from waggle.interfaces.commands.output import goal_text, routine_text
from waggle.interfaces.commands.states.stage_reader import read_stages
from waggle.workqueue.attention.next_actors import describe_goal_waits
from waggle.workqueue.goals import goal_status
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.integration.goal_chains import list_goals
from waggle.workqueue.routines.routine_status import PeriodStatus, RoutineStatus


class GoalCard(Struct, frozen=True):
    """A goal with the sentences about it."""

    status: GoalStatus
    task_count: str
    next_step: str
    wait: str = ""
    """Who acts next, if nobody is working on it."""

    @property
    def state(self) -> str:
        """Its state, which is `working` only while somebody is."""
        return "waiting" if self.wait else self.status.state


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
    cost: str


def list_goal_cards(attention: Attention) -> list[GoalCard]:
    return [_build_goal_card(goal, attention) for goal in attention.facts.goals]


def _build_goal_card(goal: GoalStatus, attention: Attention) -> GoalCard:
    task_count = goal_text.describe_task_count(goal)
    wait = describe_goal_waits([goal], attention.next_actors).get(goal.task, "")
    return GoalCard(goal, task_count, goal_status.describe_next_step(goal), wait)


def find_goal_page(space: LocalSpace, task: Task, attention: Attention) -> GoalPage | None:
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
    card = _build_goal_card(status, attention)
    return GoalPage(card, rounds, read_stages(space, list(tasks.values())))


def list_routine_cards(attention: Attention) -> list[RoutineCard]:
    return [
        RoutineCard(
            item,
            routine_text.find_last_run(item),
            routine_text.list_notes(item),
            routine_text.describe_cost(item),
        )
        for item in attention.facts.routines
    ]
