"""Fetch a worker's target beside its loop: at intervals, and when the log shows that it lags."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from msgspec.structs import replace

from waggle.base.git.remote import Remote, get_remote_url
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.sync.rate_limit import compute_sync_interval_s
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.remote_branches import LIST_TIMEOUT_S
from waggle.workqueue.integration.target import Target, fetch_target_branch
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.target_queue import FetchedTarget, RemoteCheck, TargetQueueLoader
from waggle.workqueue.scheduling.working_set import WorkingSet
from waggle.workqueue.workers.log_link import LogLink
from waggle.workqueue.workers.repeated_job import RepeatedJob
from waggle.workqueue.workers.worker_setup import WorkerContext

CHECKS_MAX = 10_000
"""How many settled checks are remembered. Forgetting one only costs another fetch."""


class TargetFollower:
    """Keeps the latest fetch of the target, from which the worker builds its snapshots."""

    def __init__(
        self, context: WorkerContext, target: Target, logs: LogLink, on_change: Callable[[], None]
    ) -> None:
        """Start from `target`, which has just been fetched."""
        self.job = RepeatedJob(self._fetch, on_change)
        self.fetched = FetchedTarget(target)
        self._context = context
        self._logs = logs
        self._on_change = on_change
        self._onto = target.name
        self._wanted = frozenset[RemoteCheck]()
        """What the worker's latest snapshot needs a fetch for, whether or not that has happened."""
        self._examined: Snapshot | None = None
        self._interval_s = 0.0
        if target.remote is not None:
            remote = Remote(name=target.remote, location=target.remote, cache_key="", prefix="")
            address = get_remote_url(open_common_git(context.repository), remote)
            self._interval_s = compute_sync_interval_s(address, 1)

    @property
    def delay_s(self) -> float:
        """The time between two fetches. The log's grows with the number of devices."""
        return max(self._interval_s, self._logs.outcome.delay_s)

    @property
    def has_remote(self) -> bool:
        return self.fetched.target.remote is not None

    async def fetch_briefly(self) -> None:
        """Fetch the target, unless that takes too long."""
        if self.has_remote:
            await self.job.wait_briefly(self.job.request_run())

    async def catch_up_with(self, space: LocalSpace, snapshot: Snapshot) -> bool:
        """Fetch the target if `snapshot` may be ahead of it, and return whether that has ended."""
        if not self.has_remote or snapshot is self._examined:
            return False
        self._examined = snapshot
        earlier = self._wanted
        self._wanted = snapshot.remote_checks | _list_base_checks(space, snapshot)
        unchecked = self._wanted - self.fetched.checked
        # After a failed fetch, only something new is a reason not to wait for the next.
        if not unchecked or (self.fetched.target.is_stale and unchecked <= earlier):
            return False
        return await self.job.wait_briefly(self.job.request_run())

    async def _fetch(self, is_requested: bool) -> float:  # noqa: FBT001 - `RepeatedJob` calls it
        previous = self.fetched
        is_in_order = not (previous.target.is_stale or self.job.is_stalled)
        if self.has_remote and self._logs.is_left_to_daemon and is_in_order and not is_requested:
            return self.delay_s
        self.fetched = await asyncio.to_thread(self._fetch_and_check, previous, self._wanted)
        if self.fetched != previous:
            self._on_change()
        return self.delay_s

    def _fetch_and_check(
        self, previous: FetchedTarget, wanted: frozenset[RemoteCheck]
    ) -> FetchedTarget:
        repository, environ = self._context.repository, self._context.environ
        target = fetch_target_branch(repository, self._onto, environ, list_timeout_s=LIST_TIMEOUT_S)
        if target.is_stale:
            return replace(previous, target=target)
        if any(check.needs_discovery for check in wanted):
            with self._context.open_space() as space:
                # With access to the remote, loading the queue records what the checks ask for.
                loader = TargetQueueLoader(space, MergeCache(repository), environ)
                loader.load_queue(self._onto, (), WorkingSet(space, self._onto).tasks)
        if len(previous.checked) > CHECKS_MAX:
            return FetchedTarget(target, wanted)
        return FetchedTarget(target, previous.checked | wanted)


def _list_base_checks(space: LocalSpace, snapshot: Snapshot) -> set[RemoteCheck]:
    """Return a check for each commit, other than the target's, that unfinished work is based on.

    The device that wrote it may have had a newer target. An agent would then miss what its task
    refers to, and a candidate would seem to conflict.
    """
    queue, landed = snapshot.queue, snapshot.branch.landed
    ended = {"done", "dropped", "failed"}
    unfinished = [task for task, item in snapshot.tasks.items() if item.state not in ended]
    bases = {task.body.base for task in list_tasks_by_id(space.refresh_view(), unfinished)}
    for candidate in queue.candidates.values():
        if candidate.id not in landed and not candidate.author.startswith(f"{space.replica}/"):
            bases.add(candidate.base)
    bases.difference_update(snapshot.review_tips)
    return {RemoteCheck(base) for base in bases if base}
