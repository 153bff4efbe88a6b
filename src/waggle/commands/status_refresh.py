"""Refreshes the queue snapshot after a decision, so that `status` and the web UI are current."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.commands.context import Context
from waggle.errors import WaggleError
from waggle.workqueue.scheduling import status_cache

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot


def rebuild_queue_snapshot(context: Context) -> Snapshot:
    """Rebuild the branches on the most recently used target, without running agents or tests."""
    # These are slow to load, and most clones have no queue.
    from waggle.merge.tree_merge import MergeCache
    from waggle.workqueue.integration import target
    from waggle.workqueue.landing import saved_settings
    from waggle.workqueue.scheduling import snapshot
    from waggle.workqueue.settings import policy

    repository = context.repository
    settings = target.load_settings(repository.store_dir) or target.WorkSettings()
    last_snapshot = status_cache.load_status(repository.store_dir)
    onto = target.fetch_target_branch(
        repository, last_snapshot.onto if last_snapshot else settings.onto, context.environ
    )
    required = policy.read_policy(repository, onto.commit).policy
    settings = saved_settings.add_requirements(settings, required, context.make_command_portable)
    return snapshot.take_snapshot(
        context.space, MergeCache(repository), onto.name, settings.branch_tests, context.environ
    )


def refresh_snapshot(context: Context) -> Snapshot | None:
    """Take a new snapshot if this clone has one; return None if it has none or that fails.

    The decision is already in the log, so a failure here must not be reported as its failure.
    """
    if status_cache.load_status(context.space.store_dir) is None:
        return None
    try:
        return rebuild_queue_snapshot(context)
    except WaggleError as error:
        context.emit("warning", f"`waggle status` may be out of date: {error.message}")
        return None
