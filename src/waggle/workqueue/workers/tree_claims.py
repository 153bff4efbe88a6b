"""Claims on the trees of the integration branch, so that only one device tests each."""

from __future__ import annotations

import asyncio

from msgspec import Struct

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.workqueue.records.branch import OpenTreeClaim, TreeClaim, list_open_tree_claims
from waggle.workqueue.scheduling.contention import Turn, build_bid, decide_turn
from waggle.workqueue.workers.log_link import LogLink

TREE_BID_S = 20
"""How long a claim to test a tree lasts if its device does not start the tests."""
TREE_LEASE_S = 120
"""How long a device that is testing a tree keeps its claim without renewing it."""
TREE_RIVAL_WAIT_MS = 3000
"""How long the first claimant of a tree waits to learn whether a later one has already started."""


class TreeClaims(Struct, frozen=True):
    """One worker's claims to run the test commands with the digest `tests`."""

    space: LocalSpace
    by: Agent
    tests: str
    logs: LogLink

    def list_claimed_by_others(self) -> set[str]:
        """Return the trees that other workers are testing, or are about to."""
        return {claim.tree for claim in self._list_claims() if claim.writer != self._writer}

    async def acquire(self, tree: str) -> bool:
        """Claim a tree, and return whether it is this worker's turn to test it."""
        await asyncio.sleep(self.logs.compute_claim_delay_s())
        if tree in self.list_claimed_by_others():
            return False
        self._append_claim(tree, TREE_BID_S)
        turn = await self._sync_and_decide(tree, 0)
        if turn == "wait":
            await asyncio.sleep(TREE_RIVAL_WAIT_MS / 1000)
            turn = await self._sync_and_decide(tree, TREE_RIVAL_WAIT_MS)
        return turn == "go"

    async def hold(self, tree: str) -> None:
        """Confirm the claim on a tree, and renew it until this coroutine is canceled."""
        while True:
            self._append_claim(tree, TREE_LEASE_S)
            self.logs.note_claim_verdict()
            self.logs.send_claim_verdicts()
            await asyncio.sleep(TREE_LEASE_S / 2)

    async def _sync_and_decide(self, tree: str, waited_ms: int) -> Turn:
        await self.logs.exchange_claims()
        claims = [claim for claim in self._list_claims() if claim.tree == tree]
        if all(claim.writer == self._writer for claim in claims):
            return "go"  # even if its own claim has ended, as it does for a tree it tested before
        bids = (build_bid(claim.writer, claim.at, claim.ends_ms, TREE_BID_S) for claim in claims)
        return decide_turn(bids, self._writer, waited_ms, TREE_RIVAL_WAIT_MS)

    @property
    def _writer(self) -> str:
        return f"{self.space.replica}/{self.by.name}"

    def _list_claims(self) -> list[OpenTreeClaim]:
        """Return the claims in force, except those of devices whose result would not count."""
        view = self.space.read_snapshot()
        return list_open_tree_claims(view, self.tests, self.space.runtime.now_ms())

    def _append_claim(self, tree: str, lease_s: int) -> None:
        body = TreeClaim(tree=tree, tests=self.tests, lease_s=lease_s)
        self.space.append(Draft(body=body), self.by)
