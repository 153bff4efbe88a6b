"""The states that the queue gives its tasks, for every command that shows them.

They follow from the entries, this device's trust and the targets as they were last fetched. A cache
that is behind is rebuilt, which contacts no remote and appends nothing. The queue's code is loaded
only if some device has used the queue.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace
from waggle.core.votes.candidates import has_worker_candidates
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask


class Queues(Struct, frozen=True):
    """The current queues of all targets. Both fields are empty if no device has used one."""

    statuses: Mapping[str, CachedStatus] = {}
    """By the target's selector, which is "" for the primary one. That comes first."""
    failures: Mapping[str, str] = {}
    """Why the status of a target is unknown and what to do about it, by selector."""

    def merge_tasks(self) -> dict[str, CachedTask]:
        """Return the state of each task. One without a target has that of the primary queue."""
        tasks: dict[str, CachedTask] = {}
        for status in reversed(list(self.statuses.values())):
            tasks.update(status.tasks)
        return tasks


def read_queues(space: LocalSpace) -> Queues:
    """Return the current queues, and the reason for each one that cannot be worked out here."""
    if not is_queue_used(space):
        return Queues()
    from waggle.workqueue.scheduling.current_status import read_current_statuses

    return Queues(*read_current_statuses(space))


def read_queue_statuses(space: LocalSpace) -> list[CachedStatus]:
    """Return the status of each target's queue that is known, newest first."""
    return sorted(read_queues(space).statuses.values(), key=lambda status: -status.at_ms)


def read_queue_tasks(space: LocalSpace) -> dict[str, CachedTask]:
    """Return the state of each task that is in a queue, by id."""
    return read_queues(space).merge_tasks()


def explain_unknown_states(
    space: LocalSpace, queues: Queues, tasks: Iterable[str]
) -> dict[str, str]:
    """Return why `queues` do not know the state of some of `tasks` and what to do, by task."""
    known = queues.merge_tasks()
    reasons = {}
    missing = []
    for task in tasks:
        if task not in known:
            missing.append(task)
        elif known[task].unknown:
            reasons[task] = known[task].unknown
    if missing and queues.failures:
        from waggle.workqueue.integration.task_targets import load_targets

        targets = load_targets(space, missing).by_task
        for task in missing:
            if reason := queues.failures.get(targets.get(task, "")) or queues.failures.get(""):
                reasons[task] = reason
    if missing and not is_package_present("workqueue"):
        reasons |= _explain_unknown_effects(space, missing)
    return reasons


def _explain_unknown_effects(space: LocalSpace, tasks: Container[str]) -> dict[str, str]:
    from waggle.interfaces.commands.states.effect_status import list_effect_tasks  # slow to load

    effects = [effect for effect in list_effect_tasks(space) if effect.task in tasks]
    return {effect.task: effect.why for effect in effects if effect.state == "unknown"}


def is_queue_used(space: LocalSpace) -> bool:
    """Return whether any device has run the queue on this space."""
    if not is_package_present("workqueue"):
        return False
    with space.lift_view_filter():
        return _has_queue_entries(space) or _has_local_snapshot(space)


def _has_queue_entries(space: LocalSpace) -> bool:
    view = space.read_snapshot()
    if view.has_entries("branch") or view.has_entries("forge"):
        return True
    if view.has_entries("targets"):
        from waggle.workqueue.records.targets import has_queue_entries

        if has_queue_entries(view.db):
            return True
    if has_worker_candidates(view.db):
        return True
    if not view.has_entries("runs"):
        return False
    from waggle.agents.records.runs import list_worker_runs

    return bool(list_worker_runs(view.db))


def _has_local_snapshot(space: LocalSpace) -> bool:
    """Return whether the queue has run in this clone, which need not have left any entry."""
    files = (local_files.QUEUE_STATUS, local_files.TARGETS)
    if not any(file.exists(space.store_dir) for file in files):
        return False
    from waggle.workqueue.scheduling.status_cache import list_statuses

    bases = [status.basis for status in list_statuses(space.store_dir)]
    return any(basis is None or basis.space == space.name for basis in bases)
