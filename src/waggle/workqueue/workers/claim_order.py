"""Which worker gets a task that several have claimed."""

from __future__ import annotations

from collections.abc import Callable
from itertools import takewhile

from msgspec import Struct

from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.state import claims
from waggle.core.state.claim_rules import list_replaceable_claims
from waggle.workqueue.integration.model import LEASE_S, ClaimHolder, QueuedTask
from waggle.workqueue.scheduling.contention import Turn, build_bid, decide_turn
from waggle.workqueue.scheduling.joining import is_awaiting_change
from waggle.workqueue.scheduling.rounds import AttemptRound
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_order import has_started_since_claim

RIVAL_WAIT_MS = 20_000
"""How long the first claimant of a task waits for later ones to withdraw."""
RIVAL_POLL_S = 1.0
"""The time between two syncs during that wait, unless the daemon brings news."""


class ClaimOrder(Struct, frozen=True):
    """One worker's place among the claims on tasks."""

    space: LocalSpace
    writer: str
    """The worker, as `replica/agent`."""
    now_ms: Callable[[], int]

    def list_replaceable_claims(self, task: QueuedTask) -> list[str]:
        """Return the claims on a task that no longer block this worker."""
        return list_replaceable_claims(self.space, task.id, self.writer, self.now_ms())

    def count_claims(self, task: str) -> int:
        """Return the number of claims in force on a task."""
        return len(claims.list_active_claims(self.space.refresh_view(), task, self.now_ms()))

    def has_place(self, current: AttemptRound, claim: str = "") -> bool:
        """Return whether `claim`, or else a new one, is among the first for the free places.

        The workers of one device take turns, because they share its runs and may share agents.
        """
        earlier = takewhile(lambda other: other != claim, current.claims)
        writers = [current.claims[other] for other in earlier]
        workers = [writer for writer in writers if ClaimHolder(writer, 0).is_worker]
        devices = {get_writer_replica(writer) for writer in workers if writer != self.writer}
        return len(writers) < current.missing and self.space.replica not in devices

    def decide_turn(self, task: str, waited_ms: int) -> Turn:
        """Return what this worker does about its claim, given those of the other workers."""
        bids = (
            build_bid(claim.by, claim.at, claim.ends_ms, LEASE_S)
            for claim in claims.list_active_claims(self.space.refresh_view(), task, self.now_ms())
            if ClaimHolder(claim.by, claim.ends_ms).is_worker
        )
        return decide_turn(bids, self.writer, waited_ms, RIVAL_WAIT_MS)

    def has_won_claim(self, snapshot: Snapshot, task: str, claim: str, position: int) -> bool:
        """Return whether `claim` is at `position` among the claims on a task that is still open."""
        scheduled = snapshot.tasks.get(task)
        active_claims = claims.list_active_claims(self.space.refresh_view(), task, self.now_ms())
        if scheduled is None or scheduled.state not in {"running", "ready"}:
            return False
        if [other.id for other in active_claims[position : position + 1]] != [claim]:
            return False
        if position > 0:  # the agent to be joined may have finished while the claim was synced
            return is_awaiting_change(snapshot.queue, task)
        return not self._has_other_worker_started(snapshot, task)

    def _has_other_worker_started(self, snapshot: Snapshot, task: str) -> bool:
        others = {
            get_writer_replica(claim.by): claim.at
            for claim in claims.list_active_claims(self.space.refresh_view(), task, self.now_ms())
            if claim.by != self.writer
        }
        return has_started_since_claim(snapshot.queue, task, others)
