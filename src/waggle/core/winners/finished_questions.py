"""Which questions are finished, so that workers and `status` need not read their answers.

A question is finished if its task is done, with the chosen answer or by hand, and no choices
conflict. The stored digests say so, and a question is read again only if one of them is outdated.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import Task, read_question_states, read_task_fields
from waggle.core.task_actions import TaskNotice
from waggle.core.winners.chosen_answers import AnswerReader

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace


class DividedQuestions(Struct, frozen=True):
    """The ids of all questions that are neither dropped nor removed."""

    finished: set[str]
    unfinished: list[str]


def divide_questions(space: LocalSpace) -> DividedQuestions:
    """Return which questions of `space` are finished, and which are not."""
    finished: set[str] = set()
    with space.hold_snapshot():
        states = read_question_states(space.refresh_view())
        if done := [task for task, state in states.items() if state == "done"]:
            finished = AnswerReader(space).filter_finished_questions(done)
    return DividedQuestions(finished, [task for task in states if task not in finished])


def is_closed_by_hand(space: LocalSpace, task: Task) -> bool:
    """Return whether `task` was marked as done without naming a candidate."""
    if task.state != "done":
        return False
    fields = read_task_fields(space.refresh_view(), task.id)
    return get_task_state_candidate(fields) is None


class QuestionState(Struct, frozen=True, kw_only=True):
    """How far a question has got."""

    is_done: bool = False
    is_replaced: bool = False
    lacks_prompt: bool = False
    notice: TaskNotice | None = None
    """Why it is on hold, or how its answers conflict if it is done."""
