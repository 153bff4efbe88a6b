"""Refreshes the queue snapshot after a decision, so that `status` and the web UI are current."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.interfaces.commands.context import Context
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot
    from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask


def rebuild_queue_snapshot(
    context: Context, name: str = "", tasks: Collection[str] = ()
) -> Snapshot:
    """Rebuild the branches on the target `name` or the primary one, without running tests.

    The snapshot may lack finished tasks, except those in `tasks`.
    """
    # These are slow to load, and most clones have no queue.
    from waggle.isolation.merge.tree_merge import MergeCache
    from waggle.workqueue.integration import target, work_settings
    from waggle.workqueue.landing import saved_settings
    from waggle.workqueue.scheduling import snapshot
    from waggle.workqueue.settings import policy

    repository = context.repository
    primary = work_settings.load_settings(repository.store_dir) or work_settings.WorkSettings()
    onto = target.fetch_target_branch(repository, name or primary.onto, context.environ)
    settings = work_settings.load_settings(repository.store_dir, onto.name) or primary
    required = policy.read_policy(repository, onto.commit).policy
    settings = saved_settings.add_requirements(settings, required, context.make_command_portable)
    return snapshot.take_snapshot(
        context.space,
        MergeCache(repository),
        onto.name,
        settings.branch_tests,
        context.environ,
        is_complete=False,
        including=tasks,
    )


def refresh_snapshot(context: Context, *tasks: str) -> Snapshot | None:
    """Refresh the queues that `tasks` are or were in, and return the first task's snapshot.

    Return None if this clone has no snapshot yet, or if taking one fails. The decision is already
    in the log, so a failure here must not be reported as its failure.
    """
    statuses = _list_statuses(context)
    if not statuses:
        return None
    from waggle.workqueue.integration.task_targets import load_targets

    targets = load_targets(context.space, tasks).by_task
    names = [targets[task] for task in tasks if targets.get(task)]
    names += [status.onto for status in statuses if not status.tasks.keys().isdisjoint(tasks)]
    snapshots = [_rebuild_or_warn(context, name, tasks) for name in dict.fromkeys(names or [""])]
    return snapshots[0]


def refresh_rewritten_targets(context: Context) -> None:
    """Refresh each queue whose target, as this clone last fetched it, has lost commits."""
    objects = context.space.objects
    oldest_first = reversed(_list_statuses(context))
    for status in {status.onto: status for status in oldest_first}.values():
        commit = objects.refs.get(status.ref) if status.ref and status.landed else None
        if commit and commit != status.base and not objects.is_ancestor(status.base, commit):
            _rebuild_or_warn(context, status.onto)


def find_cached_task(context: Context, task: str) -> CachedTask | None:
    """Return the state of `task` in this clone's last snapshot of a queue that had it."""
    if not is_package_present("workqueue"):
        return None
    from waggle.workqueue.scheduling import status_cache

    return status_cache.find_task(context.space.store_dir, task)


def _list_statuses(context: Context) -> list[CachedStatus]:
    if not is_package_present("workqueue"):
        return []
    from waggle.workqueue.scheduling import status_cache

    return status_cache.list_statuses(context.space.store_dir)


def _rebuild_or_warn(context: Context, name: str, tasks: Collection[str] = ()) -> Snapshot | None:
    try:
        with context.space.snapshots.suspend():  # it fetches the target
            return rebuild_queue_snapshot(context, name, tasks)
    except WaggleError as error:
        context.emit("warning", f"`waggle status` may be out of date: {error.message}")
        return None
