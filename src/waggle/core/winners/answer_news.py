"""The state of the tasks that ask for an answer, read from the log and not from a cache."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state.task_lists import add_twins
from waggle.core.state.tasks import (
    Task,
    list_tasks_by_id,
    read_latest_edits,
)
from waggle.core.votes import candidates
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.winners.answer_shapes import TaskAnswers
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.finished_questions import divide_questions
from waggle.core.winners.task_answers import build_task_answers


class EarlierAnswers(Struct, frozen=True):
    """The state of all questions at one moment, for `list_answers_since`."""

    decisions: dict[str, AnswerDecision]
    """Those on the unfinished questions that a worker may take and that have candidates."""
    results: dict[str, str]
    """The entry that had last set the state of each finished question."""


def read_decisions(space: LocalSpace) -> EarlierAnswers:
    """Return the state of each question that a worker may take."""
    with space.hold_snapshot():
        questions = divide_questions(space)
        reader = AnswerReader(space)
        unfinished = _list_queued_questions(space, questions.unfinished)
        decisions = {task.id: reader.read_decision(task) for task in unfinished}
        return EarlierAnswers(decisions, _read_state_entries(space, questions.finished))


def _read_state_entries(space: LocalSpace, tasks: Collection[str]) -> dict[str, str]:
    edits = read_latest_edits(space.refresh_view(), ["state"], tasks)
    return {task: edit.id for (task, _), edit in edits.items()}


def _list_queued_questions(space: LocalSpace, ids: Iterable[str]) -> list[Task]:
    """Return those of the questions `ids` that a worker may take, and that may have answers."""
    db = space.refresh_view()
    with_candidates = add_twins(db, candidates.iter_task_ids(db))
    questions = list_tasks_by_id(db, filter(with_candidates.__contains__, ids))
    return [task for task in questions if not (task.body.step and task.body.assignee)]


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
    space: LocalSpace, earlier: EarlierAnswers, known: Mapping[str, AnswerDecision]
) -> tuple[TaskAnswers, ...]:
    """Return the answers to each task whose answers, votes or choice differ from `earlier`.

    A question that was finished then counts only if its state has changed. `known` are the
    decisions that the caller has just read.
    """
    questions = divide_questions(space)
    results = _read_state_entries(space, questions.finished)
    changed = [task for task, entry in results.items() if entry != earlier.results.get(task)]
    tasks = _list_queued_questions(space, [*questions.unfinished, *changed])
    reader = AnswerReader(space)
    answers = []
    for task in sorted(tasks, key=lambda task: task.at):
        decision = known.get(task.id) or reader.read_decision(task)
        if decision.answers and decision != earlier.decisions.get(task.id):
            answers.append(build_task_answers(space, task))
    return tuple(answers)
