"""Keeps routines for `up`, which has no worker's loop to sync and to take snapshots."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from msgspec import Struct

from waggle.agents.records.agent_questions import list_questions
from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.accepted_vector import join_accepted_head_ids
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.integration.remote_branches import LIST_TIMEOUT_S
from waggle.workqueue.integration.target import Target, fetch_target_branch, read_primary_target
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings
from waggle.workqueue.routines import history
from waggle.workqueue.routines.keeper import RoutineKeeper, TakeSnapshot
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.scheduling.target_queue import FetchedTarget
from waggle.workqueue.scheduling.task_states import accept_no_change_replies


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
                target, self._build_snapshot_taker(target), is_fetched=fetched is not None
            )
        seen = f"{target.commit} {join_accepted_head_ids(self._space.refresh_view())}"
        if seen != self._seen:
            self._seen = seen
            self._keeper.tidy_up(target)
            self._accept_replies(target)

    def _accept_replies(self, target: Target) -> None:
        """Complete the tasks that need no change, which an invited worker cannot do itself."""
        view = self._space.read_snapshot()
        periods = (item.period for item in history.list_open_periods(view))
        replied = [
            task.id
            for period in periods
            for task in period.list_open_tasks()
            if any(question.is_answer for question in list_questions(view, task.id))
        ]
        if replied:
            accept_no_change_replies(self._space, self._build_snapshot_taker(target)(replied))

    def _build_snapshot_taker(self, target: Target) -> TakeSnapshot:
        return build_snapshot_taker(self._space, target, self._context.environ)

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


def build_snapshot_taker(
    space: LocalSpace, target: Target, environ: Mapping[str, str]
) -> TakeSnapshot:
    """Return a function that takes snapshots of the fetched `target`, and writes nothing."""

    def take(tasks: Collection[str]) -> Snapshot:
        tests = (load_settings(space.store_dir, target.name) or WorkSettings()).branch_tests
        return take_snapshot(
            space,
            MergeCache(space.repository),
            target.name,
            tests,
            environ,
            is_read_only=True,
            is_complete=False,
            including=tasks,
            fetched=FetchedTarget(target),
        )

    return take
