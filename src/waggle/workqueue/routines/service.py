"""Keeps routines for `up`, which has no worker's loop to sync and to take snapshots."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.accepted_vector import join_accepted_head_ids
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.integration.remote_branches import LIST_TIMEOUT_S
from waggle.workqueue.integration.target import Target, fetch_target_branch, read_primary_target
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings
from waggle.workqueue.routines.keeper import RoutineKeeper
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.scheduling.target_queue import FetchedTarget


class RoutineContext(Struct, frozen=True, kw_only=True):
    """The external dependencies of a `RoutineService`."""

    environ: Mapping[str, str]
    sync: Callable[[LocalSpace], None] | None
    """Syncs the logs, and raises an error if it cannot. None if no remote may be contacted."""
    notify: Callable[[str], None]
    warn: Callable[[str], None]


class RoutineService:
    """Adds the periods of the primary target's routines. It contacts a remote only for that."""

    def __init__(self, space: LocalSpace, context: RoutineContext) -> None:
        self._space = space
        self._context = context
        self._keeper = RoutineKeeper(space, context.notify, context.warn)
        self._merge_cache = MergeCache(space.repository)
        self._seen = ""

    def poll(self) -> None:
        """Do what the clock and the log call for."""
        target = read_primary_target(self._space.repository)
        if target is None:
            return
        if self._keeper.summarize_due_work(target) is not None:
            fetched = self._catch_up(target)
            target = fetched or target
            self._keeper.advance(
                target,
                lambda tasks: self._take_snapshot(target, tasks),
                is_fetched=fetched is not None,
            )
        seen = f"{target.commit} {join_accepted_head_ids(self._space.refresh_view())}"
        if seen != self._seen:
            self._seen = seen
            self._keeper.tidy_up(target)

    def _catch_up(self, target: Target) -> Target | None:
        """Sync the logs and return `target` newly fetched, or None if this device is on its own."""
        context = self._context
        if context.sync is None:
            return None if target.remote else target
        try:
            context.sync(self._space)
            return fetch_target_branch(
                self._space.repository, target.name, context.environ, list_timeout_s=LIST_TIMEOUT_S
            )
        except WaggleError as error:
            if error.code == "not_found":  # the target is gone, and with it its schedules
                raise
            return None  # the daemon reports a remote's trouble, and a period needs no remote

    def _take_snapshot(self, target: Target, tasks: Collection[str]) -> Snapshot:
        space = self._space
        tests = (load_settings(space.store_dir, target.name) or WorkSettings()).branch_tests
        return take_snapshot(
            space,
            self._merge_cache,
            target.name,
            tests,
            self._context.environ,
            is_read_only=True,
            is_complete=False,
            including=tasks,
            fetched=FetchedTarget(target),
        )
