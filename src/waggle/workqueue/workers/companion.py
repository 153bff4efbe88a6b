"""Run a worker's companion beside its agents: periodically, and whenever the queue has news."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable

from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.worker_setup import Companion, WorkerContext, WorkerOptions


class CompanionRunner:
    """Decides when the companion's next round is due, and runs it in a thread."""

    def __init__(self, context: WorkerContext, wakeup: asyncio.Event) -> None:
        """Store the dependencies. `wakeup` is set after each round, which may have added tasks."""
        self._context = context
        self._wakeup = wakeup
        self._job: asyncio.Task[None] | None = None
        self._reported: Hashable = None
        """The summary of the queue at the start of the last round."""
        self._due_ms = 0

    def is_up_to_date(self, snapshot: Snapshot) -> bool:
        """Return whether a whole round has run since the queue became what `snapshot` shows."""
        if self._context.companion is None:
            return True
        return self._job is None and self._reported == _summarize_queue(snapshot)

    def start_round_if_due(self, snapshot: Snapshot, options: WorkerOptions) -> None:
        """Start a round if the queue has changed or the interval has passed."""
        companion = self._context.companion
        if companion is None or self._job is not None:
            return
        if not self.is_up_to_date(snapshot) or self._context.now_ms() >= self._due_ms:
            self._reported = _summarize_queue(snapshot)
            self._job = asyncio.create_task(self._run_round(companion, options))

    def collect_finished_round(self) -> None:
        """Raise the error of a round that has ended. Call this before taking a snapshot."""
        if self._job is not None and self._job.done():
            job, self._job = self._job, None
            job.result()

    def clamp_to_next_round(self, pause_s: float) -> float:
        """Shorten a pause so that it ends no later than the next round is due."""
        if self._context.companion is None or self._job is not None:
            return pause_s
        return max(0.0, min(pause_s, (self._due_ms - self._context.now_ms()) / 1000))

    async def finish(self, snapshot: Snapshot, options: WorkerOptions) -> bool:
        """Wait until the companion has seen `snapshot`, and return whether that took a round."""
        if self.is_up_to_date(snapshot):
            return False
        await self.wait_for_round()
        self.start_round_if_due(snapshot, options)
        await self.wait_for_round()
        return True

    async def wait_for_round(self) -> None:
        """Wait for the current round, if there is one. Its thread cannot be interrupted."""
        if self._job is not None:
            await asyncio.wait([self._job])
        self.collect_finished_round()

    def abandon_round(self) -> None:
        """Stop waiting for the current round. The next worker completes what it leaves undone."""
        if self._context.companion is not None:
            self._context.companion.stop_waiting()
        if self._job is not None:
            self._job.cancel()
            self._job = None

    async def _run_round(self, companion: Companion, options: WorkerOptions) -> None:
        try:
            await asyncio.to_thread(companion.run_round, options)
            companion.report_round()
        finally:
            self._due_ms = self._context.now_ms() + int(companion.interval_s * 1000)
            self._wakeup.set()


def _summarize_queue(snapshot: Snapshot) -> Hashable:
    """Return a value that changes whenever there may be something to tell a forge."""
    outcomes = frozenset(
        (task, scheduled.state, scheduled.candidate, scheduled.reason)
        for task, scheduled in snapshot.tasks.items()
        if scheduled.state in {"done", "review", "needs_input", "failed"}
    )
    is_tested = (snapshot.has_passing_tip, snapshot.for_review_branch().has_passing_tip)
    # A revision that fails leaves all of the above as it was, and may fit into one slow round.
    failed = sum(item.outcome == "spent" for item in snapshot.queue.attempts if item.revises)
    return snapshot.review_tips, is_tested, outcomes, failed
