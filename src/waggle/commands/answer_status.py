"""The state of the tasks that ask for an answer, read from the log and not from a cache."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.agents.runs.chosen_answers import AnswerDecision, AnswerReader
from waggle.commands.answer_text import TaskAnswers
from waggle.commands.answers import build_task_answers
from waggle.ranking import candidates
from waggle.space import LocalSpace
from waggle.state.fields import get_task_state_candidate
from waggle.state.tasks import Task, list_answer_tasks, read_task_fields
from waggle.workqueue.scheduling.status_cache import CachedTask


def read_decisions(space: LocalSpace) -> dict[str, AnswerDecision]:
    """Return the decision on each task that asks for an answer."""
    reader = AnswerReader(space)
    return {task.id: reader.read_decision(task) for task in list_answer_tasks(space.refresh_view())}


def update_cached_tasks(
    space: LocalSpace, cached: Mapping[str, CachedTask]
) -> dict[str, CachedTask]:
    """Return `cached` with the answers that the log has chosen, held or withdrawn by now."""
    updated = dict(cached)
    reader = AnswerReader(space)
    for task in list_answer_tasks(space.refresh_view()):
        decision = reader.read_decision(task)
        if decision.chosen:
            updated[task.id] = CachedTask(state="done", notice=decision.conflict)
        elif _is_closed_by_hand(space, task):
            updated[task.id] = CachedTask(state="done")
        elif decision.hold:
            updated[task.id] = CachedTask(state="waiting", why=decision.hold, notice=decision.hold)
        elif task.id in cached and cached[task.id].is_from_decision:
            updated[task.id] = CachedTask(state="waiting" if task.blockers else "ready")
    return updated


def _is_closed_by_hand(space: LocalSpace, task: Task) -> bool:
    """Return whether `task` was marked as done without naming an answer."""
    fields = read_task_fields(space.refresh_view(), task.id)
    return task.state == "done" and get_task_state_candidate(fields) is None


def list_latest_answers(space: LocalSpace, window: int, limit: int) -> tuple[TaskAnswers, ...]:
    """Return the answers to `limit` tasks that have one of the newest `window` candidates."""
    db = space.refresh_view()
    questions = {task.id: task for task in list_answer_tasks(db)}
    newest = dict.fromkeys(task for _, task in candidates.list_newest(db, window))
    answered = [questions[task] for task in newest if task in questions]
    return tuple(build_task_answers(space, task) for task in answered[:limit])


def list_answers_since(
    space: LocalSpace, earlier: Mapping[str, AnswerDecision]
) -> tuple[TaskAnswers, ...]:
    """Return the answers to each task whose answers, votes or choice differ from `earlier`."""
    reader = AnswerReader(space)
    answers = []
    for task in sorted(list_answer_tasks(space.refresh_view()), key=lambda task: task.at):
        decision = reader.read_decision(task)
        if decision.answers and decision != earlier.get(task.id):
            answers.append(build_task_answers(space, task))
    return tuple(answers)
