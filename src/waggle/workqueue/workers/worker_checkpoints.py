"""When a worker pushes its agents' checkpoints: the first at once, then periodically, and last."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.target import choose_remote
from waggle.workqueue.scheduling import checkpoint_sync
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.worker_setup import WorkerContext
from waggle.worktree.commits import open_common_git


class CheckpointPusher:
    """Pushes the checkpoints of this device's unfinished attempts."""

    def __init__(self, context: WorkerContext) -> None:
        self._context = context
        self._due_ms = 0
        self._pushed: Sequence[str] = ()

    async def push_if_due(self, snapshot: Snapshot, replica: str) -> None:
        """Push the checkpoints that `snapshot` shows for `replica`, if the interval has passed."""
        now_ms, remote = self._context.now_ms(), snapshot.target.remote
        if remote is None or now_ms < self._due_ms:
            return
        checkpoints = checkpoint_sync.list_unfinished_checkpoints(snapshot.queue, replica)
        if {*checkpoints} - {*self._pushed}:
            self._due_ms = now_ms + checkpoint_sync.PUSH_INTERVAL_MS
            self.warn(await asyncio.to_thread(self._push, remote, checkpoints))

    def push_latest(self, tests: Sequence[str]) -> str | None:
        """Push the latest checkpoints in the log, and return why that failed, or None."""
        remote = choose_remote(open_common_git(self._context.repository))
        if remote is None:
            return None
        with self._context.open_space() as space:
            queue = load_queue_state(space, tests)
            checkpoints = checkpoint_sync.list_unfinished_checkpoints(queue, space.replica)
        return self._push(remote, checkpoints) if {*checkpoints} - {*self._pushed} else None

    def warn(self, error: str | None) -> None:
        """Report why checkpoints were not pushed, if `error` says so."""
        if error:
            message = (
                f"could not push the agents' checkpoints, so they stay on this device: {error}"
            )
            self._context.notify("warning", message, "")

    def _push(self, remote: str, checkpoints: Sequence[str]) -> str | None:
        with self._context.open_space() as space:
            environ = self._context.environ
            error = checkpoint_sync.push_checkpoints(space, remote, checkpoints, environ)
        self._pushed = () if error else checkpoints
        return error
