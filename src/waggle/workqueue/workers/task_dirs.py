"""Remove the directories of tasks that have ended, and keep the caches within their limits.

Transcripts and conversations are in the store, where they stay until `waggle clean`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Collection

from waggle.agents.races import disk_usage
from waggle.base.errors import WaggleError
from waggle.base.utils.files import list_dir_if_present
from waggle.core.log.space import LocalSpace
from waggle.testrunner.suites.note_cache import prune_notes
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.worker_setup import WorkerContext

MAINTENANCE_INTERVAL_MS = 10 * 60 * 1000


class DiskCleaner:
    """Frees the disk space that the worker with `directory` no longer needs."""

    def __init__(self, context: WorkerContext, space: LocalSpace, directory: str) -> None:
        self._context = context
        self._space = space
        self._directory = directory
        self._handled: set[str] = set()
        """The ended tasks whose directories were removed, or have to stay."""
        self._maintenance: asyncio.Task[None] | None = None
        self._maintenance_due_ms = 0

    async def remove_task_dirs(self, snapshot: Snapshot, busy: Collection[str]) -> None:
        """Remove the directories of ended tasks that are not `busy`, except for unsaved work."""
        self._handled.difference_update(busy)
        for name in list_dir_if_present(self._directory):
            task = disk_usage.find_task_of_dir(self._space, name)
            if task is None or task.id in busy or task.id in self._handled:
                continue
            if scheduled := snapshot.tasks.get(task.id):
                has_ended = scheduled.state in {"done", "failed", "dropped"}
            else:  # it has landed, or is meant for another target
                has_ended = disk_usage.is_closed(self._space, task)
            if has_ended:
                self._handled.add(task.id)
                path = os.path.join(self._directory, name)
                try:
                    plan = disk_usage.plan_dir_removal(self._space, task, path)
                    await asyncio.to_thread(plan.remove_paths)
                except (OSError, WaggleError) as error:
                    self._context.notify(
                        "warning",
                        f"waggle could not delete {path}, the working directory of this ended "
                        f"task, so it still takes up disk space: {error}",
                        task.id,
                    )
                self._start_maintenance_if_due()

    def _start_maintenance_if_due(self) -> None:
        """Prune the notes and pack git's objects in the background, so that no agent waits."""
        now_ms = self._context.now_ms()
        if now_ms >= self._maintenance_due_ms:
            self._maintenance_due_ms = now_ms + MAINTENANCE_INTERVAL_MS
            self._maintenance = asyncio.create_task(asyncio.to_thread(self._maintain))

    async def wait_for_maintenance(self) -> None:
        """Wait until the work in the background has ended."""
        if self._maintenance:
            await self._maintenance

    def _maintain(self) -> None:
        # Another process may be doing the same, and the next round tries again.
        with contextlib.suppress(OSError, WaggleError), self._context.open_space() as space:
            prune_notes(space)
            disk_usage.pack_visible_objects(space, os.path.dirname(self._directory))
