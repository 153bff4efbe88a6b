"""Goals and routines as the web UI shows them, in the words of `status`."""

from __future__ import annotations

from msgspec import Struct

from waggle.interfaces.commands.attention.reader import Attention
from waggle.interfaces.commands.output import goal_text, routine_text
from waggle.workqueue.attention.next_actors import describe_goal_waits
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.routines.routine_status import PeriodStatus, RoutineStatus


class GoalCard(Struct, frozen=True):
    """A goal with the sentences about it."""

    status: GoalStatus
    task_count: str
    wait: str = ""
    """Who acts next, if nobody is working on it."""

    @property
    def state(self) -> str:
        """Its state, which is `working` only while somebody is."""
        return "waiting" if self.wait else self.status.state


class RoutineCard(Struct, frozen=True):
    """A routine with the sentences about it."""

    status: RoutineStatus
    last: PeriodStatus | None
    notes: list[str]
    cost: str


def list_goal_cards(attention: Attention) -> list[GoalCard]:
    goals = attention.facts.goals
    waits = describe_goal_waits(goals, attention.next_actors)
    return [
        GoalCard(goal, goal_text.describe_task_count(goal), waits.get(goal.task, ""))
        for goal in goals
    ]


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
