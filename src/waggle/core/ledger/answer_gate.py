"""The gate for an effect that acts on answers, and the record that it has relied on them."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence

from msgspec import Struct

from waggle.base.errors import NotRunError, WaggleError
from waggle.core.ledger.factory import require_shared_log
from waggle.core.ledger.held_rulings import find_device_with_held_decision
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.state.answers import AnswersUsed, list_answers_of_effect, list_effect_uses
from waggle.core.state.ignored_decisions import describe_ignored_decisions
from waggle.core.state.pauses import PAUSE_SUBJECT
from waggle.core.state.start_gate import build_block_error, find_start_block
from waggle.core.state.task_lists import add_all_dependencies, has_former_steps
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id
from waggle.core.sync.catch_up import fetch_logs
from waggle.core.votes import candidates
from waggle.core.votes.candidate_entries import split_candidates
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.premises import check_answer, has_answer
from waggle.core.winners.step_copies import check_copies

FETCH_LIMIT_S = 120.0
ALWAYS_RECORDED_ANSWERS = 32
"""A late correction of so many nearest answers names an effect, even if others have used them."""


class GatePassage(Struct, frozen=True):
    """What follows from letting an effect start."""

    uses: list[AnswersUsed]
    """The entries that make its answers stand, with all before them."""
    ignored_decisions: tuple[str, ...]
    """The pauses and the decisions on those questions that do not count on this device."""


def require_open_gate(space: LocalSpace, key: str, answers: Iterable[tuple[Task, str]]) -> None:
    """Raise `not_run` if work is paused, or a question in `answers` has lost that answer.

    The caller has just fetched the logs.
    """
    if block := find_start_block(space):
        raise build_block_error(block, f"{key} was not run", "not_run")
    if device := find_device_with_held_decision(space):
        raise WaggleError(
            "not_run",
            f"{key} was not run, because a person's decision on device {format_device(device)} is "
            "dated in the future, so this device has not applied it yet",
            "One of the two devices has a wrong clock. Correct that clock, and then try again. To "
            "see the entries that are not applied, run `waggle members`.",
        )
    reader = AnswerReader(space)
    view = space.read_snapshot()
    for question, answer in answers:
        lost = check_answer(view.db, reader, question, answer)
        if not lost and has_former_steps(view.db):
            lost = check_copies(view, reader, add_all_dependencies(view.db, [question.id]))
        if lost:
            message = f"{key} was not run. {lost.reason}".removesuffix(".")
            raise WaggleError(
                "not_run",
                message,
                f"{lost.next_step} Use the same key for the effect when you try again.",
            )


def fetch_and_pass_gate(space: LocalSpace, key: str, names: Sequence[str]) -> GatePassage:
    """Fetch the logs, and raise `not_run` unless the effect `key` may use the answers `names`."""
    if reason := fetch_logs(space, FETCH_LIMIT_S):
        message = (
            f"{key} was not run, because waggle could not check whether someone has corrected its "
            f"answers on another device: {reason}"
        )
        raise WaggleError(
            "not_run", message, "Run `waggle sync` to see the problem, fix it, and then try again."
        )
    require_shared_log(space, space.list_log_remotes())
    answers = [_find_answer(space, key, name) for name in names]
    require_open_gate(space, key, answers)
    return build_passage(space, key, names)


def build_passage(space: LocalSpace, key: str, names: Sequence[str]) -> GatePassage:
    """Return what follows if the effect `key` starts on the answers `names`, chosen or not."""
    reader = AnswerReader(space)
    uses: list[AnswersUsed] = []
    subjects = {PAUSE_SUBJECT}
    for name in names:
        question, answer = _find_answer(space, key, name)
        earlier = {}
        if has_answer(question, reader.read_decision(question), answer):
            earlier = _list_reliance(space, reader, question)
        subjects.update(earlier)
        batches = split_candidates(sorted({answer, *earlier.values()}))
        uses += [AnswersUsed(task=question.id, candidates=batch, effect=key) for batch in batches]
    return GatePassage(uses, describe_ignored_decisions(space, sorted(subjects)))


def describe_other_answers(space: LocalSpace, key: str, names: Sequence[str]) -> str:
    """Say so if the effect `key`, which is done, has acted on other answers than `names`."""
    used = list_answers_of_effect(space.read_snapshot(), key)
    if not used:  # a plain `once` has run it, or that device's log has not arrived
        return ""
    reader = AnswerReader(space)
    for name in names:
        if any(answer.startswith(name) for answer in used):
            continue
        try:
            question, given = _find_answer(space, key, name)
        except NotRunError:  # a key that is done gives its result, whatever this device has
            continue
        decision = reader.read_decision(question)
        # Devices that work apart give equal answers different ids.
        has_used_chosen = any(has_answer(question, decision, answer) for answer in used)
        if not (has_used_chosen and has_answer(question, decision, given)):
            return (
                f"The effect {key} has already run, but with different answers than the ones "
                "given now. waggle does not run it again, and will not tell you about it if one "
                "of the present answers is corrected. Check that what it did is still right."
            )
    return ""


def _find_answer(space: LocalSpace, key: str, name: str) -> tuple[Task, str]:
    """Return the question and the whole id of the answer whose id starts with `name`."""
    db = space.refresh_view()
    advice = "Give the id of an answer. To see the answers to a question, run `waggle choose TASK`."
    try:
        answer = candidates.resolve_id(db, name)
    except WaggleError as error:
        raise WaggleError("not_run", f"{key} was not run: {error.message}", advice) from error
    task = find_task(db, candidates.get_task_id(db, answer))
    if not task.body.wants_answer:
        raise WaggleError(
            "not_run", f"{key} was not run, because {name} is not an answer to a question", advice
        )
    return task, answer


def _list_reliance(space: LocalSpace, reader: AnswerReader, question: Task) -> dict[str, str]:
    """Return the answers of `question` and before it by task. A long chain is not read again."""
    view = space.read_snapshot()
    answers = {}
    pending = deque([question])
    visited = {question.id}
    while pending:
        task = pending.popleft()
        if chosen := reader.read_decision(task).chosen:
            answers[task.id] = chosen.id
            if len(answers) >= ALWAYS_RECORDED_ANSWERS and list_effect_uses(view, [chosen.id]):
                continue  # that effect has relied on all before it
        earlier = set(task.body.depends) - visited
        visited |= earlier
        pending += list_tasks_by_id(view.db, earlier)
    return answers
