"""The gate for an effect that acts on answers, and the record that it has relied on them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.state.answers import AnswersUsed, list_effect_uses
from waggle.core.state.start_gate import find_start_block
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id
from waggle.core.sync.catch_up import fetch_logs
from waggle.core.votes import candidates
from waggle.core.votes.candidate_entries import split_candidates
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.premises import check_answer

FETCH_LIMIT_S = 120.0


def require_open_gate(space: LocalSpace, key: str, answers: Iterable[tuple[Task, str]]) -> None:
    """Raise `not_run` if work is paused, or a question in `answers` has lost that answer.

    The caller has just fetched the logs.
    """
    if block := find_start_block(space):
        raise WaggleError("not_run", f"{key} was not run: {block.reason}", "Then try again.")
    reader = AnswerReader(space)
    for question, answer in answers:
        if lost := check_answer(space.view.db, reader, question, answer):
            message = f"{key} was not run, because {lost.reason}"
            raise WaggleError("not_run", message, f"{lost.next_step} Keep the effect's key.")


def fetch_and_pass_gate(space: LocalSpace, key: str, names: Sequence[str]) -> list[AnswersUsed]:
    """Fetch the logs, and raise `not_run` unless the effect `key` may act on the answers `names`.

    Return the entries that make those answers stand, with all before them.
    """
    if reason := fetch_logs(space, FETCH_LIMIT_S):
        message = f"{key} was not run, because a correction may be missing: {reason}"
        raise WaggleError("not_run", message, "`waggle sync` shows why. Then try again.")
    answers = [_find_answer(space, key, name) for name in names]
    require_open_gate(space, key, answers)
    reader = AnswerReader(space)
    uses: list[AnswersUsed] = []
    for question, answer in answers:
        relied_on = {answer, *_list_new_reliance(space, reader, question)}
        batches = split_candidates(sorted(relied_on))
        uses += [AnswersUsed(task=question.id, candidates=batch, effect=key) for batch in batches]
    return uses


def _find_answer(space: LocalSpace, key: str, name: str) -> tuple[Task, str]:
    """Return the question and the whole id of the answer whose id starts with `name`."""
    db = space.refresh_view()
    advice = "Give the id of an answer, which `waggle choose TASK` shows for its question."
    try:
        answer = candidates.resolve_id(db, name)
    except WaggleError as error:
        raise WaggleError("not_run", f"{key} was not run: {error.message}", advice) from error
    task = find_task(db, candidates.get_task_id(db, answer))
    if not task.body.wants_answer:
        raise WaggleError("not_run", f"{key} was not run: {name} answers no question", advice)
    return task, answer


def _list_new_reliance(space: LocalSpace, reader: AnswerReader, question: Task) -> list[str]:
    """Return the answers of `question` and before it, back to those that an effect has used."""
    view = space.read_snapshot()
    answers = []
    pending = [question]
    visited = {question.id}
    while pending:
        task = pending.pop()
        if chosen := reader.read_decision(task).chosen:
            answers.append(chosen.id)
            if list_effect_uses(view, [chosen.id]):
                continue  # that effect has relied on all before it
        earlier = set(task.body.depends) - visited
        visited |= earlier
        pending += list_tasks_by_id(view.db, earlier)
    return answers
