"""Everything that a worker needs from remotes. Its loop reads only what has already arrived."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable

from waggle.base.git.transport import REMOTE_JOBS
from waggle.base.utils.waiting import wait_at_most
from waggle.core.log.space import LocalSpace
from waggle.workqueue.integration.remote_branches import STALL_S
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.worker_notes import STALL_CONSEQUENCE, WorkerNote, WorkerPlans
from waggle.workqueue.workers.log_link import LogLink
from waggle.workqueue.workers.news import NewsListener
from waggle.workqueue.workers.repeated_job import RequestedRun
from waggle.workqueue.workers.target_follower import TargetFollower
from waggle.workqueue.workers.worker_setup import WorkerContext

FIRST_SYNC_WAIT_S = 30.0
"""How long a new worker waits for the logs. A new clone has all of them to fetch."""
FRESH_S = 5.0
"""A snapshot that is taken later than this after a sync does not count as following it."""


class Transfers:
    """Syncs the logs and fetches the target beside a worker's loop, and wakes it for news."""

    def __init__(
        self,
        context: WorkerContext,
        space: LocalSpace,
        target: Target,
        name: str,
        wakeup: asyncio.Event,
    ) -> None:
        """Prepare the transfers of the worker `name`, whose `target` has just been fetched."""
        self.news = NewsListener(space, name, wakeup)
        self.logs = LogLink(context, space, self._handle_change)
        self.target = TargetFollower(context, target, self.logs, self._handle_change)
        self.jobs = (self.logs.job, self.target.job)
        self.snapshot_s = 0.0
        """When the latest snapshot was begun, on the event loop's clock."""
        self._context = context
        self._wakeup = wakeup
        self._stalled_ms = 0
        self._plans = WorkerPlans()

    async def start(self) -> None:
        """Start listening and syncing, and wait for the first sync if the remote responds."""
        if problem := self.news.open():
            self._context.notify(
                "warning",
                "This worker will notice new tasks and results with a delay, because it cannot "
                f"be notified of them and has to check at intervals. The error was: {problem}",
                "",
            )
        self._publish_note()
        first_run = self.logs.job.request_run()
        self.logs.job.start(0)
        self.target.job.start(self.target.delay_s)
        if self.target.fetched.target.is_stale:
            await self.logs.job.wait_briefly(first_run)
        else:
            await wait_at_most(self.logs.job.wait_for_run(first_run), FIRST_SYNC_WAIT_S)

    async def finish(self) -> None:
        """End the transfers. One that has stalled is interrupted, so that the worker can exit."""
        for job in self.jobs:
            await job.finish_current_run(is_brief=True)
        if any(job.is_running for job in self.jobs):
            with REMOTE_JOBS.suspend():
                for job in self.jobs:
                    await job.finish_current_run(is_brief=False)

    def close(self) -> None:
        """Stop listening, and start no further transfer."""
        for job in self.jobs:
            job.cancel()
        self.news.close()

    @property
    def has_remote(self) -> bool:
        return self.logs.outcome.has_remote or self.target.has_remote

    @property
    def is_stalled(self) -> bool:
        return any(job.is_stalled for job in self.jobs)

    def begin_snapshot(self) -> None:
        """Note what the snapshot that is taken next will include. Raise a transfer's error."""
        for job in self.jobs:
            job.raise_error()
        self.snapshot_s = asyncio.get_running_loop().time()

    async def sync_briefly(self) -> None:
        """Sync the logs and fetch the target, unless that takes too long."""
        if self.has_remote:
            run = self.logs.job.request_run()
            await self.target.fetch_briefly()
            await self.logs.job.wait_briefly(run)

    async def exchange_claims(self) -> None:
        """Exchange claims with the other devices and update the target, if that is quick."""
        await self.logs.choose_claim_route()
        if self.logs.claims_need_git:
            await self.sync_briefly()
        elif not self.logs.is_left_to_daemon:  # which keeps the target up to date too
            await self.target.fetch_briefly()

    async def wait_for_rivals(self, pause_s: float) -> None:
        """Wait up to `pause_s` for other workers to confirm or withdraw their claims."""
        has_news = await self.news.wait_for_entries(pause_s)
        if self.logs.claims_need_git and not has_news:
            await self.logs.job.wait_briefly(self.logs.job.request_run())
            self.news.has_entries.clear()  # the caller is about to read them

    def _handle_change(self) -> None:
        self._wakeup.set()
        if self.is_stalled and not self._stalled_ms:
            self._stalled_ms = self._context.now_ms() - int(STALL_S * 1000)
            message = f"A remote has not responded for {STALL_S:g} s. {STALL_CONSEQUENCE}"
            self._context.notify("remote", message, "")
        elif self._stalled_ms and not self.is_stalled:
            self._stalled_ms = 0
            self._context.notify(
                "remote", "The worker is no longer waiting for a remote to respond.", ""
            )
        self._publish_note()

    def publish_plans(self, plans: WorkerPlans) -> None:
        """Tell `status` and the notifications what the worker will do by itself."""
        self._plans = plans
        self._publish_note()

    def _publish_note(self) -> None:
        target = self.target.fetched.target
        note = WorkerNote(
            remote=target.remote, branch=target.name, stalled_ms=self._stalled_ms, plans=self._plans
        )
        self.news.publish_note(note)


class SyncBarrier:
    """Holds back one decision until a snapshot follows a sync that began after it came up.

    It never waits, so the loop goes on however long that sync takes.
    """

    def __init__(self, transfers: Transfers) -> None:
        self._transfers = transfers
        self._subject: Hashable = None
        self._runs: list[RequestedRun] = []

    def try_to_pass(self, subject: Hashable) -> bool:
        """Return whether the latest snapshot follows a sync for `subject`; if not, ask for one."""
        transfers = self._transfers
        if not transfers.has_remote:
            return True
        if self._runs and subject == self._subject:
            age_s = transfers.snapshot_s - max(run.ended_s for run in self._runs)
            if age_s < 0:  # the end of the sync wakes the worker
                return False
            if age_s <= FRESH_S:
                self._runs = []
                return True
        self._subject = subject
        self._runs = [job.request_run() for job in transfers.jobs]
        return False
