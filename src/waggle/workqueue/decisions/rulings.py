"""Signs the operator's rulings and rejections, and finds what else they change."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import normalize_id_prefix
from waggle.base.utils.text import shorten_id
from waggle.core.log.format import statements
from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import Task, read_task_fields
from waggle.core.votes import candidates, rulings
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.workqueue.decisions.selection import find_leading_candidate
from waggle.workqueue.scheduling import status_cache

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def sign_ruling(
    space: LocalSpace, key: Ed25519PrivateKey, task: str, candidate: str | None, reason: str
) -> Ruling:
    """Return a ruling on `task` for `candidate`, or for none, signed with `key`."""
    unsigned = Ruling(
        task=task,
        candidate=candidate,
        reason=reason,
        made=space.next_decision_time(rulings.get_latest_decision_time(space.refresh_view(), task)),
        operator="",
        signature="",
    )
    return statements.sign_statement(key, unsigned, space.name)


def sign_rejection(
    space: LocalSpace, key: Ed25519PrivateKey, candidate: str, reason: str
) -> Rejection:
    """Return a rejection of `candidate`, signed with `key`."""
    db = space.refresh_view()
    task = candidates.get_task_id(db, candidate)
    made_ms = space.next_decision_time(rulings.get_latest_decision_time(db, task))
    unsigned = Rejection(
        task=task, candidate=candidate, reason=reason, made=made_ms, operator="", signature=""
    )
    return statements.sign_statement(key, unsigned, space.name)


def find_candidate_to_reject(space: LocalSpace, task: Task) -> str:
    """Return the candidate of `task` that `status` shows; raise `not_found`."""
    if task.body.wants_answer:
        in_review = AnswerReader(space).read_decision(task).in_review
        return (in_review or find_leading_candidate(space, task)).id
    queue_task = status_cache.find_task(space.store_dir, task.id)
    return (queue_task.result if queue_task else None) or find_leading_candidate(space, task).id


def build_reopen_edits(
    space: LocalSpace, tasks: Iterable[str], rejected: Collection[str]
) -> list[TaskEdit]:
    """Return an edit that reopens each of `tasks` that a `rejected` candidate completed."""
    edits = []
    for task in sorted(tasks):
        fields = read_task_fields(space.refresh_view(), task)
        if get_task_state_candidate(fields) in rejected:
            heads = tuple(head.id for head in fields["state"].heads)
            edits.append(TaskEdit(task=task, over=heads, state="open"))
    return edits


def find_other_landed_candidate(space: LocalSpace, task: str, candidate: str | None) -> str | None:
    """Return the candidate of `task` that has landed, unless that is `candidate`."""
    landed = status_cache.find_accepted_candidate(space.store_dir, task, landed=True)
    return landed if landed != candidate else None


def finalize_winner(space: LocalSpace, task: str, candidate: str) -> str:
    """Make `candidate` final in the ledger, unless another was first. Return the final one.

    Raise `behind` if that is a candidate that this device does not have.
    """
    # These are slow to load, and few rulings need the ledger.
    from waggle.core.ledger import factory
    from waggle.core.ledger.base import WriteConflictError

    chosen = candidate
    try:
        factory.open_ledger(space).put(f"final/{task}", chosen.encode(), None)
    except WriteConflictError as conflict:
        chosen = (conflict.current or b"").decode()
        try:
            candidates.resolve_id(space.refresh_view(), normalize_id_prefix(chosen))
        except WaggleError as error:
            raise WaggleError(
                "behind",
                f"another device finalized candidate {shorten_id(chosen)}, which has not been "
                "synced yet",
                "Run `waggle sync`, then repeat the command.",
            ) from error
    return chosen
