"""A worker's snapshots, which are taken in a thread and never contact a remote."""

from __future__ import annotations

import threading
from functools import partial

from waggle.agents.records.charges import read_budget_day
from waggle.core.state.start_gate import require_usable_log
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.integration.target import reread_target
from waggle.workqueue.scheduling.question_cache import QuestionCache
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.scheduling.target_queue import FetchedTarget
from waggle.workqueue.workers.idle_refresh import QueueRefresher
from waggle.workqueue.workers.worker_setup import WorkerContext, WorkerOptions


class SnapshotSource:
    """Takes a new snapshot only if something that the last one depends on has changed."""

    def __init__(self, context: WorkerContext) -> None:
        self._context = context
        self._space = context.open_space()
        self._lock = threading.Lock()
        self._refresher = QueueRefresher(self._space, context.environ)
        self._questions = QuestionCache(self._space)
        self._last: tuple[WorkerOptions, FetchedTarget, Snapshot] | None = None
        self._reviewed_heads: object = None
        self._window_end_ms = 0
        """When the budget that applied to the last snapshot starts again."""

    @property
    def expires_ms(self) -> int:
        """When a claim, a delay, a round or the budget's window ends without a new entry."""
        return min(self._refresher.expires_ms, self._window_end_ms)

    def take(self, options: WorkerOptions, merges: MergeCache, fetched: FetchedTarget) -> Snapshot:
        """Return the current snapshot on the target, as far as that has been `fetched`."""
        with self._lock:
            self._review_foreign_entries()
            require_usable_log(self._space, "this worker has stopped")
            if (snapshot := self._find_current_snapshot(options, fetched)) is not None:
                self._refresher.update_status_time()
                return snapshot
            now_ms = self._context.now_ms()
            environ = self._context.environ
            take = partial(take_snapshot, self._space, merges, options.onto, options.tests, environ)
            take = partial(take, is_complete=False, fetched=fetched, questions=self._questions)
            take = partial(take, ci_steps=options.ci_steps)
            snapshot = self._refresher.refresh(take)
            # This comes second, so that it sees every window that the snapshot has seen.
            self._window_end_ms = read_budget_day(self._space.read_snapshot(), now_ms).window.end_ms
            self._last = options, fetched, snapshot
            return snapshot

    def close(self) -> None:
        with self._lock:  # the thread of a canceled refresh may still be using the space
            self._space.close()

    def _find_current_snapshot(
        self, options: WorkerOptions, fetched: FetchedTarget
    ) -> Snapshot | None:
        # Goals and the worker's plans depend on the budget, and follow only a new snapshot.
        if self._last is None or self._context.now_ms() >= self._window_end_ms:
            return None
        last_options, last_fetched, snapshot = self._last
        checked = snapshot.remote_checks & fetched.checked
        if last_options is not options or checked != snapshot.remote_checks & last_fetched.checked:
            return None
        if not self._refresher.is_current_on(reread_target(self._space.repository, fetched.target)):
            return None
        return snapshot

    def _review_foreign_entries(self) -> None:
        space = self._space
        space.refresh_view()
        heads = dict(space.view.get_accepted_heads())
        heads.pop(space.replica, None)
        if heads and heads != self._reviewed_heads:
            self._context.review_news(space)
            self._reviewed_heads = heads
