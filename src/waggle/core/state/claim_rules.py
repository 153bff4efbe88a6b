"""Which tasks an agent should claim, which claims it replaces, and what became of its own."""

from __future__ import annotations

from hashlib import blake2b
from typing import Literal

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state import claims, task_lists, tasks
from waggle.core.state.claims import Claim
from waggle.core.state.tasks import Task

READY_MAX = 100
"""How many ready tasks a device chooses from."""


def list_claimable_tasks(space: LocalSpace, agent: str) -> list[Task]:
    """Return the tasks that `agent` may start, in the order in which it should claim them.

    Tasks are ordered by priority and then by age. If other devices take part, ties are shuffled per
    device, because all devices would otherwise claim the same task until they sync.
    """

    def sort_key(task: Task) -> tuple[int, bytes]:
        return task.body.priority, blake2b(f"{space.replica}{task.id}".encode()).digest()

    ready_tasks = task_lists.list_ready_tasks(
        space.refresh_view(), space.runtime.now_ms(), READY_MAX, agent=agent
    )
    other_replicas = space.view.get_accepted_heads().keys() - {space.replica}
    if other_replicas:
        return sorted(ready_tasks, key=sort_key)
    return ready_tasks


class ClaimedTask(Struct, frozen=True):
    """A task that an agent claimed, and the state of its newest claim."""

    task: Task
    claim_state: Literal["held", "lost", "lapsed", "over"]
    """`over` means that someone else has since finished or removed the task."""
    winner: Claim | None


def list_claimed_tasks(space: LocalSpace, writer: str) -> list[ClaimedTask]:
    """Return the tasks that `writer` claimed, including closed ones with an active claim."""
    db = space.refresh_view()
    now_ms = space.runtime.now_ms()
    newest: dict[str, Claim] = {}
    for claim in claims.list_writer_claims(db, writer, now_ms):
        if not claim.placeholder:
            newest.setdefault(claim.task, claim)
    claimed = []
    for task in tasks.list_tasks_by_id(db, newest):
        winner = claims.find_winning_claim(db, task.id, now_ms)
        if task.visible and task.state == "open":
            state = get_claim_state(newest[task.id], winner, now_ms)
            claimed.append(ClaimedTask(task, state, winner))
        elif newest[task.id].is_active(now_ms):
            claimed.append(ClaimedTask(task, "over", winner))
    return claimed


def get_claim_state(
    claim: Claim, winner: Claim | None, now_ms: int
) -> Literal["held", "lost", "lapsed"]:
    """Return the state of `claim`, given the claim that currently wins."""
    if claim.is_place and not claim.taken_over:  # it does not compete with the other places
        return "held" if claim.is_active(now_ms) else "lapsed"
    if winner is not None:
        return "held" if winner.by == claim.by else "lost"
    if claim.taken_over:
        return "lost"
    return "lapsed"


def list_replaceable_claims(
    space: LocalSpace, task: str, writer: str, now_ms: int, *, anyway: bool = False
) -> list[str]:
    """Return the claims on `task` that are no obstacle to `writer`, or with `anyway` all."""
    return [
        claim.id
        for claim in claims.list_unreleased_claims(space.refresh_view(), task)
        if anyway or claim.by == writer or claim.placeholder or not claim.is_active(now_ms)
    ]
