"""Check and sign the operator's rulings and rejections, which are the last word."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.format import statements
from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.removals import is_removed
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.task_lists import add_twins
from waggle.core.state.tasks import find_task, read_task_fields
from waggle.core.votes import candidates, rulings
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.malformed_reasons import explain_malformed
from waggle.core.winners.representatives import find_landed_candidate

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def sign_ruling(
    space: LocalSpace,
    key: Ed25519PrivateKey,
    task: str,
    candidate: str | None,
    reason: str,
    *,
    made_ms: int | None = None,
    confirms: bool = True,
) -> Ruling:
    """Return a ruling on `task` for `candidate`, or for none, signed with `key`.

    `made_ms` is when the person decided, if that was earlier and elsewhere. A ruling for the
    chosen answer `confirms` that the person knows of the effects that have used another.
    """
    if candidate is not None:  # it may belong to a twin, where its rejections are recorded too
        task = candidates.get_task_id(space.refresh_view(), candidate)
    unsigned = Ruling(
        task=task,
        candidate=candidate,
        reason=reason,
        made=_find_next_decision_time(space, task, made_ms),
        operator="",
        signature="",
    )
    ruling = _add_basis(space, unsigned, confirms=confirms)
    return statements.sign_statement(key, ruling, space.name)


def _add_basis(space: LocalSpace, ruling: Ruling, *, confirms: bool) -> Ruling:
    """Return `ruling` with what this device knows about its task."""
    db = space.refresh_view()
    task = find_task(db, ruling.task)
    reader = AnswerReader(space)
    if task.body.wants_answer:
        past = reader.list_past_decisions(task)
    else:
        past = rulings.list_past_decisions(db, [task.id])
    times = {decision.made for decision in past}
    times.update(rulings.list_ignored_times(db, add_twins(db, [task.id])))
    ruling = replace(ruling, seen=tuple(sorted(times)[-rulings.SEEN_DECISIONS_MAX :]))
    if not task.body.wants_answer:
        return ruling
    decision = reader.read_decision(task)
    if decision.conflict and not confirms:  # without a conflict, an earlier confirmation is kept
        return ruling
    # The ruling that overrules an effect's answer cannot also acknowledge that it has done so.
    if decision.chosen and decision.chosen.id == ruling.candidate:
        return replace(ruling, confirms=decision.overruled_uses or None)
    return ruling


def sign_rejection(
    space: LocalSpace, key: Ed25519PrivateKey, candidate: str, reason: str
) -> Rejection:
    """Return a rejection of `candidate`, signed with `key`."""
    task = candidates.get_task_id(space.refresh_view(), candidate)
    made_ms = _find_next_decision_time(space, task)
    unsigned = Rejection(
        task=task, candidate=candidate, reason=reason, made=made_ms, operator="", signature=""
    )
    return statements.sign_statement(key, unsigned, space.name)


def _find_next_decision_time(space: LocalSpace, task: str, made_ms: int | None = None) -> int:
    db = space.refresh_view()
    last_ms = max(rulings.get_latest_decision_time(db, item) for item in add_twins(db, [task]))
    if made_ms is not None:
        return max(made_ms, last_ms + 1)
    return space.next_decision_time(last_ms)


def require_well_formed(space: LocalSpace, candidate: str, refusal: str) -> None:
    """Raise `invalid` if `candidate` is a malformed sample. `refusal` says what did not happen."""
    db = space.refresh_view()
    if reason := candidates.read_malformed_reason(db, candidate):
        task = shorten_id(candidates.get_task_id(db, candidate))
        raise WaggleError(
            "invalid",
            f"answer {shorten_id(candidate)} is malformed, so it cannot be used",
            f"{explain_malformed(reason)} {refusal} To give a corrected answer, run `waggle "
            f"publish {task} --text TEXT`, and then use that answer instead.",
        )


def require_not_withdrawn(space: LocalSpace, candidate: str, refusal: str) -> None:
    """Raise `invalid` if `candidate` is on a withdrawn twin. `refusal` says what did not happen."""
    db = space.refresh_view()
    task = find_task(db, candidates.get_task_id(db, candidate))
    if candidate in rulings.get_rejections(db, task.id):
        return  # an approval ends that rejection, which covers the other twins' answers too
    if task.body.step and AnswerReader(space).read_sources(task).defers_to_twins:
        raise WaggleError(
            "invalid",
            f"{refusal}: answer {shorten_id(candidate)} belongs to a task that was dropped or "
            "removed, and its step has since been asked again as another task",
            "To use this answer anyway, first reopen its task with `waggle task edit "
            f"{shorten_id(task.id)} --state open`.",
        )


def require_premises_of_step(space: LocalSpace, task: str, refusal: str) -> None:
    """Raise `invalid` if `task` is a step that lacks the answers with which it was asked."""
    question = find_task(space.refresh_view(), task)
    if not question.body.step:
        return
    decision = AnswerReader(space).read_decision(question)
    name = shorten_id(task)
    if decision.replacement:
        raise WaggleError(
            "invalid",
            f"{refusal}: step {name} is no longer in use, because its text or the answer to an "
            "earlier step has changed",
            "Run the program that asked this step again, so that it asks the current version. "
            "`waggle status` then shows the new question.",
        )
    if not decision.has_premises:
        raise WaggleError(
            "invalid",
            f"{refusal}: step {name} builds on an earlier step that has no chosen answer on this "
            "device",
            "Run `waggle sync` to fetch that answer. If it is still missing, check in `waggle "
            "members` that this device trusts the device that runs the program. To see the "
            f"earlier steps, run `waggle task show {name}`.",
        )


def find_other_landed_candidate(space: LocalSpace, task: str, candidate: str | None) -> str | None:
    """Return the candidate of `task` that has landed, unless that is `candidate`."""
    landed = find_landed_candidate(space, task)
    return landed if landed != candidate else None


def build_reopen_edits(
    space: LocalSpace, tasks: Iterable[str], rejected: Collection[str]
) -> list[TaskEdit]:
    """Return an edit that reopens each of `tasks` that a `rejected` candidate completed."""
    edits = []
    for task in sorted(tasks):
        if is_removed(space.read_snapshot(), task):
            continue  # any edit would restore it, and a rejection does not ask for that
        fields = read_task_fields(space.refresh_view(), task)
        if get_task_state_candidate(fields) in rejected:
            heads = tuple(head.id for head in fields["state"].heads)
            edits.append(TaskEdit(task=task, over=heads, state="open"))
    return edits
