"""The state of the tasks that ask for an answer, read from the log and not from a cache."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.agents.reviews.check_errors import find_check_error
from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import find_working_claim
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import Task, list_answer_tasks, list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.steps import find_step_conflicts
from waggle.interfaces.commands.answer_text import TaskAnswers
from waggle.interfaces.commands.answers import build_task_answers
from waggle.workqueue.scheduling.status_cache import CachedTask


def read_decisions(space: LocalSpace) -> dict[str, AnswerDecision]:
    """Return the decision on each question that a worker may take."""
    reader = AnswerReader(space)
    return {task.id: reader.read_decision(task) for task in _list_queued_questions(space)}


def _list_queued_questions(space: LocalSpace) -> list[Task]:
    questions = list_answer_tasks(space.refresh_view())
    return [task for task in questions if not (task.body.step and task.body.assignee)]


def update_cached_tasks(
    space: LocalSpace, cached: Mapping[str, CachedTask], only: Task | None = None
) -> dict[str, CachedTask]:
    """Return `cached` with the answers that the log has chosen, held or withdrawn by now.

    With `only`, no other question is brought up to date.
    """
    updated = dict(cached)
    reader = AnswerReader(space)
    for task in [only] if only else list_answer_tasks(space.refresh_view()):
        if state := _read_question_state(space, reader, task, cached.get(task.id)):
            updated[task.id] = state
    for task_id, conflict in find_step_conflicts(space).items():
        updated[task_id] = CachedTask(state="done", notice=conflict)
    return updated


def _read_question_state(
    space: LocalSpace, reader: AnswerReader, task: Task, cached: CachedTask | None
) -> CachedTask | None:
    """Return the state of the question `task`, or None if the queue's snapshot says it."""
    if task.state == "done" and task.body.step:  # a chain can have thousands
        known = reader.read_digest(task)
        if known.digest and not known.is_volatile:
            return CachedTask(state="done")
    decision = reader.read_decision(task)
    if decision.chosen:
        return CachedTask(state="done", notice=decision.conflict)
    if _is_closed_by_hand(space, task):
        return CachedTask(state="done")
    hold = decision.hold or find_check_error(space, decision)
    if hold and not _is_being_judged(space, task, decision):
        return CachedTask(state="waiting", why=hold, notice=hold)
    if cached and cached.is_from_decision:
        return CachedTask(state="waiting" if task.blockers else "ready")
    return None


def _is_being_judged(space: LocalSpace, task: Task, decision: AnswerDecision) -> bool:
    if decision.propose(is_sampling_over=True).action is not QuestionAction.ASK_JUDGE:
        return False
    return find_working_claim(space.view.db, task.id, space.runtime.now_ms()) is not None


def _is_closed_by_hand(space: LocalSpace, task: Task) -> bool:
    """Return whether `task` was marked as done without naming an answer."""
    fields = read_task_fields(space.refresh_view(), task.id)
    return task.state == "done" and get_task_state_candidate(fields) is None


def list_latest_answers(space: LocalSpace, window: int, limit: int) -> tuple[TaskAnswers, ...]:
    """Return the answers to `limit` tasks that have one of the newest `window` candidates."""
    db = space.refresh_view()
    newest = dict.fromkeys(task for _, task in candidates.list_newest(db, window))
    answered = [
        task
        for task in list_tasks_by_id(db, newest)
        if task.body.wants_answer and task.visible and task.state != "dropped"
    ]
    return tuple(build_task_answers(space, task) for task in answered[:limit])


def list_answers_since(
    space: LocalSpace, earlier: Mapping[str, AnswerDecision]
) -> tuple[TaskAnswers, ...]:
    """Return the answers to each task whose answers, votes or choice differ from `earlier`."""
    reader = AnswerReader(space)
    answers = []
    for task in sorted(_list_queued_questions(space), key=lambda task: task.at):
        decision = reader.read_decision(task)
        if decision.answers and decision != earlier.get(task.id):
            answers.append(build_task_answers(space, task))
    return tuple(answers)
