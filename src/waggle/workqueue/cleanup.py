"""Which files the queue still needs, and the removal of the caches that it does not."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from waggle.agents.races import disk_usage
from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.tasks import Task
from waggle.isolation.worktree.run_dirs import remove_run_dir
from waggle.testrunner.runs.run_cache import RUN_CACHE_NOTES
from waggle.testrunner.suites import note_cache
from waggle.workqueue.scheduling.current_status import read_current_statuses
from waggle.workqueue.scheduling.status_cache import CachedStatus, is_worker_running, list_statuses


def build_queue_check(space: LocalSpace) -> Callable[[Task], bool]:
    """Return a function that tells whether a task is unfinished or waits to land."""
    statuses: list[CachedStatus] = []
    if list_statuses(space.store_dir):  # only a queue that ran here has left any files
        current, failures = read_current_statuses(space)
        if not failures:
            statuses = list(current.values())
    unlanded = {candidate for status in statuses for candidate in status.results}
    cached_tasks = {
        task: item for status in reversed(statuses) for task, item in status.tasks.items()
    }

    def is_queued(task: Task) -> bool:
        if not statuses or not disk_usage.is_closed(space, task):
            return True
        cached = cached_tasks.get(task.id)
        if cached is None or task.state != "done":
            return False
        return cached.state not in {"done", "dropped"} or cached.result in unlanded

    return is_queued


def sweep_caches(
    space: LocalSpace, trees: str, cutoff_ms: float, *, delete: bool
) -> tuple[int, int]:
    """Return the unused and the used bytes from before `cutoff_ms` that belong to no task.

    With `delete`, remove the unused ones.
    """
    unused = in_use = 0
    with note_cache.try_excluding_runners(space) as has_lock:
        is_alone = has_lock and not is_worker_running(space.store_dir)
        paths = note_cache.list_notes(space)
        if is_alone:
            paths += _list_worker_files(space, trees)
        for path in map(str, paths):
            size, modified_ms = disk_usage.measure_paths([path])
            if modified_ms >= cutoff_ms:
                continue
            if is_alone or modified_ms < space.runtime.now_ms() - note_cache.IN_USE_S * 1000:
                unused += size
                if delete:
                    remove_run_dir(path)
            else:
                in_use += size
    return unused, in_use


def _list_worker_files(space: LocalSpace, trees: str) -> list[Path]:
    """Return the timings, stored runs, setup logs and environments that workers have left."""
    logs = Path(space.get_run_path(""))
    paths = [logs / note_cache.TIMINGS[0], logs / RUN_CACHE_NOTES]
    paths += logs.glob(f"{WORKER_NAME_PREFIX}*")
    for worker in Path(trees).glob(f"{WORKER_NAME_PREFIX}*"):
        # A kept run needs its environment, and the next worker stops a killed one's processes.
        is_needed = any(worker.glob("*/run-*")) or any(worker.glob("*.process"))
        if not is_needed:
            paths.append(worker)
    return paths
