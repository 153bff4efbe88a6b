"""When a worker pushes its agents' checkpoints, and when it removes them from the remotes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from waggle.base.git.transport import REMOTE_JOBS, Transport
from waggle.workqueue.integration.remote_branches import STALL_S, TRANSFER_TIMEOUT_S
from waggle.workqueue.scheduling import checkpoint_sync
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.worker_setup import WorkerContext


class CheckpointPusher:
    """Keeps the remotes up to date with the checkpoints of this device's unfinished attempts."""

    def __init__(
        self, context: WorkerContext, on_pushed: Callable[[int], None] = lambda _count: None
    ) -> None:
        """Store the dependencies. `on_pushed` gets the number of pushes of each regular update."""
        self._context = context
        self._on_pushed = on_pushed
        self._last_pushes = 0
        self._job: asyncio.Task[None] | None = None
        self._due_ms = 0
        self._spent: set[str] | None = None
        """This device's checkpoints that nobody needed at the last update."""
        self._questions = 0
        """The number of its attempts that had left a checkpoint with a question by then."""
        self._retry_ms: int | None = None
        """When to repeat an update that left a ref to delete."""

    def start_push_if_due(self, snapshot: Snapshot, replica: str) -> None:
        """Do `push_if_due` beside the worker's loop, and raise the error of the last one."""
        if self._job is not None:
            if not self._job.done():
                return
            self._job.result()
        self._job = asyncio.create_task(self.push_if_due(snapshot, replica))

    async def finish(self) -> None:
        """Wait for the current push, and interrupt it if it stalls."""
        if self._job is None:
            return
        await asyncio.wait([self._job], timeout=STALL_S)
        if not self._job.done():
            with REMOTE_JOBS.suspend():
                await asyncio.wait([self._job])
        self._job.result()

    def cancel(self) -> None:
        """Stop waiting for the current push."""
        if self._job is not None:
            self._job.cancel()

    async def push_if_due(self, snapshot: Snapshot, replica: str) -> None:
        """Update the remotes at the start, after an attempt with a checkpoint, and at intervals.

        `snapshot` decides only when to push, because it may lack other workers' attempts.
        """
        now_ms = self._context.now_ms()
        unfinished = checkpoint_sync.find_unfinished_checkpoints(snapshot.queue, replica)
        own_attempts = [item for item in snapshot.queue.attempts if item.replica == replica]
        saved = {name for item in own_attempts for name in checkpoint_sync.get_checkpoints(item)}
        spent = saved - unfinished.keys()
        # A question may be answered at any moment, and any device may then continue its attempt.
        questions = sum(item.outcome == "asked" for item in own_attempts if item.edits_checkpoint)
        has_changed = spent != self._spent or questions != self._questions
        is_push_due = bool(unfinished) and now_ms >= self._due_ms
        is_retry_due = self._retry_ms is not None and now_ms >= self._retry_ms
        if not (is_push_due or is_retry_due or has_changed):
            return
        self._spent = spent
        self._questions = questions
        if unfinished:
            self._due_ms = now_ms + checkpoint_sync.PUSH_INTERVAL_MS
        self.warn(await asyncio.to_thread(self.push_latest))
        self._on_pushed(self._last_pushes)

    def push_latest(self) -> str | None:
        """Update the remotes from the log, and return why checkpoints were not pushed, or None."""
        context = self._context
        transport = Transport(context.repository.common_dir, context.environ, TRANSFER_TIMEOUT_S)
        with context.open_space() as space:
            update = checkpoint_sync.update_checkpoint_refs(space, transport)
        for warning in update.warnings:
            context.notify("warning", warning, "")
        self._last_pushes = update.pushes
        self._retry_ms = None
        if update.needs_retry:
            self._retry_ms = context.now_ms() + checkpoint_sync.PUSH_INTERVAL_MS
        return update.push_error

    def warn(self, error: str | None) -> None:
        """Report why checkpoints were not pushed, if `error` says so."""
        if error:
            self._context.notify("warning", checkpoint_sync.describe_push_error(error), "")
