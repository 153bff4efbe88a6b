"""The states that the queue gives its tasks, for every command that shows them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.core.log.space import LocalSpace
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask


def read_queue_statuses(space: LocalSpace) -> list[CachedStatus]:
    """Return the status of each target's queue, newest first."""
    if not is_package_present("workqueue"):
        return []
    from waggle.workqueue.scheduling import status_cache

    return status_cache.list_statuses(space.store_dir)


def read_queue_tasks(space: LocalSpace) -> dict[str, CachedTask]:
    """Return the state of each task that is in a queue, by id."""
    statuses = reversed(read_queue_statuses(space))
    return {task: cached for status in statuses for task, cached in status.tasks.items()}
