"""Rebuilds the queue's branches after a decision, so that they show it before any worker runs."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.states.queue_state import is_queue_used

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot


def rebuild_queue_snapshot(
    context: Context, name: str = "", tasks: Collection[str] = ()
) -> Snapshot:
    """Rebuild the branches on the target `name` or the primary one, without running tests.

    The snapshot may lack finished tasks, except those in `tasks`.
    """
    # These are slow to load, and most clones have no queue.
    from waggle.isolation.merge.tree_merge import MergeCache
    from waggle.workqueue.integration import target, work_settings
    from waggle.workqueue.integration.required_settings import add_requirements
    from waggle.workqueue.scheduling import snapshot
    from waggle.workqueue.settings import policy

    repository = context.repository
    primary = work_settings.load_settings(repository.store_dir) or work_settings.WorkSettings()
    onto = target.fetch_target_branch(repository, name or primary.onto, context.environ)
    settings = work_settings.load_settings(repository.store_dir, onto.name) or primary
    required = policy.read_policy(repository, onto.commit)
    settings = add_requirements(settings, required, context.make_command_portable)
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

    Return None if no device has used the queue, or if taking a snapshot fails. The decision is
    already in the log, so a failure here must not be reported as its failure.
    """
    if not is_queue_used(context.space):
        return None
    from waggle.workqueue.integration.task_targets import load_targets
    from waggle.workqueue.scheduling.status_cache import list_statuses

    targets = load_targets(context.space, tasks).by_task
    names = [targets[task] for task in tasks if targets.get(task)]
    earlier = list_statuses(context.space.store_dir)
    names += [status.onto for status in earlier if not status.tasks.keys().isdisjoint(tasks)]
    snapshots = [_rebuild_or_warn(context, name, tasks) for name in dict.fromkeys(names or [""])]
    return snapshots[0]


def _rebuild_or_warn(context: Context, name: str, tasks: Collection[str] = ()) -> Snapshot | None:
    try:
        with context.space.snapshots.suspend():  # it fetches the target
            return rebuild_queue_snapshot(context, name, tasks)
    except WaggleError as error:
        context.emit(
            "warning",
            "This command has taken effect, but waggle could not update the merge queue's "
            f"branches afterwards: {error.message}. The next worker or landing updates them.",
        )
        return None
