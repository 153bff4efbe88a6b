"""Whether questions are finished or on hold, which the log knows without the queue."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.base.actions import Reason, UserAction
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import find_working_claim
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.task_actions import TaskNotice, build_drop_action
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.finished_questions import (
    QuestionState,
    divide_questions,
    is_closed_by_hand,
)
from waggle.interfaces.registry import is_package_present

_DONE = QuestionState(is_done=True)


def read_question_states(
    space: LocalSpace, only: Task | None = None, known: Mapping[str, AnswerDecision] | None = None
) -> dict[str, QuestionState]:
    """Return the state of each question, or of the question `only`.

    `known` are the decisions that the caller has just read.
    """
    known = known or {}
    states: dict[str, QuestionState] = {}
    if only:
        tasks = [only]
    else:
        questions = divide_questions(space)
        states.update(dict.fromkeys(questions.finished, _DONE))
        tasks = list_tasks_by_id(space.refresh_view(), questions.unfinished)
    reader = AnswerReader(space)
    for task in tasks:
        decision = known.get(task.id) or reader.read_decision(task)
        states[task.id] = _read_question_state(space, task, decision)
    return states


def _read_question_state(space: LocalSpace, task: Task, decision: AnswerDecision) -> QuestionState:
    if decision.chosen:
        return QuestionState(is_done=True, notice=_find_conflict(decision))
    if decision.replacement:
        return QuestionState(is_replaced=True)
    if decision.lacks_prompt:
        return QuestionState(lacks_prompt=True)
    if is_closed_by_hand(space, task):
        return QuestionState(is_done=True, notice=_find_conflict(decision))
    # An effect that has happened matters more than any hold.
    return QuestionState(notice=_find_conflict(decision) or _find_hold(space, task, decision))


def _find_conflict(decision: AnswerDecision) -> TaskNotice | None:
    if decision.conflict_reason is None:
        return None
    # An approval ends a conflict, so one that follows it is another.
    chosen_ms = max(decision.approved_ms, timestamp_to_millis(decision.chosen_at))
    return TaskNotice(decision.conflict_reason, since_ms=chosen_ms)


def _find_hold(space: LocalSpace, task: Task, decision: AnswerDecision) -> TaskNotice | None:
    hold = decision.hold_reason or _find_check_error(space, decision)
    if hold is None or _is_being_judged(space, task, decision):
        return None
    return TaskNotice(hold)


def has_lost_answer(space: LocalSpace, reader: AnswerReader, question: Task) -> bool:
    """Return whether the done `question` is open again, before any device has recorded that."""
    if reader.read_digest(question).digest:
        return False
    return not is_closed_by_hand(space, question)


def _find_check_error(space: LocalSpace, decision: AnswerDecision) -> Reason | None:
    if not decision.terms.has_check or not is_package_present("agents"):
        return None
    from waggle.agents.reviews.check_errors import find_check_error  # the core works without it

    error = find_check_error(space, decision)
    if not error:
        return None
    correct = UserAction(
        label="Fix this problem. The next worker or race then runs the check again"
    )
    cause = f"No answer can be chosen yet: {error}"
    return Reason(cause, (correct, build_drop_action(decision.task)))


def _is_being_judged(space: LocalSpace, task: Task, decision: AnswerDecision) -> bool:
    if decision.propose(is_sampling_over=True).action is not QuestionAction.ASK_JUDGE:
        return False
    return find_working_claim(space.view.db, task.id, space.runtime.now_ms()) is not None
