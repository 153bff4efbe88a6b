"""How a worker exchanges logs with other devices: through the daemon if it can, or else git."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from waggle.core.log.space import LocalSpace
from waggle.core.sync import daemon_link
from waggle.core.sync.rate_limit import Allowance, spend_pushes
from waggle.workqueue.workers.background_sync import SyncOutcome
from waggle.workqueue.workers.repeated_job import RepeatedJob
from waggle.workqueue.workers.worker_setup import WorkerContext


class LogLink:
    """Syncs beside the worker's loop, and keeps its pushes within the hosts' rate limits."""

    def __init__(
        self, context: WorkerContext, space: LocalSpace, on_change: Callable[[], None]
    ) -> None:
        """Store the dependencies. `space` belongs to the event loop's thread."""
        self.job = RepeatedJob(self._sync, on_change)
        self.outcome = SyncOutcome(has_remote=bool(space.list_log_remotes()))
        """That of the worker's own latest sync."""
        self.has_finished_sync = False
        self.is_left_to_daemon = False
        """Whether the daemon syncs with all of the log's remotes, so that the worker need not."""
        self.claims_need_git = False
        """Whether the latest claim had to go through a remote to reach every other device."""
        self._context = context
        self._space = space
        self._on_change = on_change
        self._pushes = Allowance(burst_s=0, debt_s_max=0)
        self._has_unsent_verdict = False
        self._should_look_for_ledger = True

    # --- claims ----------------------------------------------------------------------------------

    async def choose_claim_route(self) -> None:
        """Exchange claims through the daemon if it reaches all peers, or set `claims_need_git`."""
        space = self._space
        if not daemon_link.find_peers(space).exist:
            self.claims_need_git = False
            return
        scope = daemon_link.read_daemon_scope(space.store_dir)
        is_exchanged = False
        if scope is not None and space.name in scope.spaces:
            is_exchanged = await daemon_link.request_live_exchange(space.store_dir, space.name)
        self.claims_need_git = self.outcome.has_remote and not is_exchanged

    async def exchange_claims(self) -> None:
        """Send this worker's claims and then receive the others', unless that takes too long."""
        await self.choose_claim_route()
        if self.claims_need_git:
            await self.job.wait_briefly(self.job.request_run())

    def compute_claim_delay_s(self) -> float:
        """Return how long a new claim must wait so that pushing it keeps to the rate limits."""
        if not self.claims_need_git:
            return 0.0
        return self.compute_push_delay_s()

    def should_ask_ledger(self) -> bool:
        """Return whether the claim that was just exchanged must also be reserved in the ledger."""
        if self._context.knows_ledger() or (self.claims_need_git and not self.job.is_stalled):
            return True
        # The claim has not waited for the remote, and does not start to on the chance of a ledger.
        self._should_look_for_ledger = True
        return False

    def note_claim_verdict(self) -> None:
        """Note that a claim was confirmed or withdrawn, which a rival may be waiting to learn."""
        self._has_unsent_verdict = self.claims_need_git

    def send_claim_verdicts(self) -> None:
        """Start to send the verdicts on claims that no sync has taken along yet."""
        if self._has_unsent_verdict:
            self.job.request_run()

    # --- other entries ---------------------------------------------------------------------------

    def send_soon(self) -> None:
        """Send a result that other devices may be waiting for, as early as the limits allow."""
        if self.outcome.has_remote and daemon_link.find_peers(self._space).exist:
            self.job.schedule_within(self.compute_push_delay_s())

    def compute_push_delay_s(self) -> float:
        """Return how long an urgent push must wait."""
        return self._pushes.compute_wait_s(asyncio.get_running_loop().time(), is_urgent=True)

    def record_pushes(self, count: int) -> None:
        """Count `count` pushes against the rate limits."""
        now_s = asyncio.get_running_loop().time()
        self._pushes = spend_pushes(self._pushes, self.outcome.push_interval_s, now_s, count)

    async def _sync(self, is_requested: bool) -> float:  # noqa: FBT001 - `RepeatedJob` calls it
        self.is_left_to_daemon = await asyncio.to_thread(self._is_synced_by_daemon)
        # Only a sync of its own can end what the worker's last failure holds back.
        is_in_order = not (self.outcome.has_failed or self.job.is_stalled)
        if is_requested or not (self.is_left_to_daemon and is_in_order):
            await self._sync_through_git()
        if self._should_look_for_ledger and not self.outcome.has_failed:
            await self._look_for_ledger()
        debt_s = self._pushes.compute_wait_s(asyncio.get_running_loop().time(), is_urgent=False)
        return max(self.outcome.delay_s, debt_s)

    async def _look_for_ledger(self) -> None:
        self._should_look_for_ledger = False
        has_peers = self.outcome.has_remote and daemon_link.find_peers(self._space).exist
        if has_peers and not self._context.knows_ledger():
            await asyncio.to_thread(self._context.look_for_ledger)

    async def _sync_through_git(self) -> None:
        self._has_unsent_verdict = False
        previous = self.outcome
        self.outcome = await asyncio.to_thread(self._context.sync)
        self.has_finished_sync = True
        self.record_pushes(self.outcome.pushes)
        now_s = asyncio.get_running_loop().time()
        if self.outcome.is_throttled:
            self.job.held_until_s = max(self.job.held_until_s, now_s + self.outcome.delay_s)
        if self.outcome.has_failed != previous.has_failed:
            self._on_change()

    def _is_synced_by_daemon(self) -> bool:
        scope = daemon_link.read_daemon_scope(self._space.store_dir)
        if scope is None or not scope.remotes:
            return False
        with self._context.open_space() as space:
            return scope.covers(space.name, space.list_log_remotes())
