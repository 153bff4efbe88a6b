"""Run this device's effects beside a worker's agents, off the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

from msgspec.structs import replace

from waggle.base.errors import InvalidError
from waggle.base.utils.repeats import limit_repeats
from waggle.base.utils.waiting import wait_at_most
from waggle.core.ledger.requests import list_offered_names
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.workqueue.effects.service import EffectService, read_own_open_reports
from waggle.workqueue.records.goals import count_entries
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.worker_setup import WorkerContext

POLL_INTERVAL_S = 0.1
"""How often the rounds look for news from the worker, or for the end of an effect."""


class EffectRounds:
    """Owns the thread that serves effect tasks. It starts once this device offers an effect."""

    def __init__(self, context: WorkerContext, space: LocalSpace, wakeup: asyncio.Event) -> None:
        """Store the dependencies. `wakeup` is set whenever the thread has news."""
        self._context = context
        self._space = space
        self._wakeup = wakeup
        self._job: asyncio.Task[None] | None = None
        self._stopped = asyncio.Event()
        self._warn = limit_repeats(lambda text: context.notify("warning", text, ""), context.now_ms)
        self._wanted: Hashable = None
        """The summary of the worker's latest snapshot."""
        self._settled: Hashable = None
        """The summary for which the thread has nothing left to do."""

    def follow_queue(self, snapshot: Snapshot) -> None:
        """Have the thread look at the queue if `snapshot` has news, and raise its error."""
        if self._job is None and self._is_needed():
            self._job = asyncio.create_task(self._serve())
            self._job.add_done_callback(lambda _job: self._wakeup.set())
        if self._job is not None:
            self._wanted = _summarize_queue(self._space, snapshot)
            if self._job.done():
                self._job.result()

    def is_idle(self, snapshot: Snapshot) -> bool:
        """Return whether no effect is running here or can start, as of `snapshot`."""
        if self._job is None:
            return not self._is_needed()
        return self._settled == _summarize_queue(self._space, snapshot)

    async def stop(self) -> None:
        """End the thread after its current round. Running effects continue without it."""
        self._stopped.set()
        if self._job is not None:
            await asyncio.wait([self._job])

    def _is_needed(self) -> bool:
        if self._context.effects is None:
            return False
        return bool(list_offered_names(self._space) or read_own_open_reports(self._space))

    async def _serve(self) -> None:
        """Do rounds until the worker stops. Only the rounds leave the event loop."""
        effects = self._context.effects
        assert effects is not None  # noqa: S101 - checked by `_is_needed`
        loop = asyncio.get_running_loop()

        def notify(task: Task, message: str) -> None:
            self._settled = None
            loop.call_soon_threadsafe(effects.notify, task, message)

        thread = ThreadPoolExecutor(1, "waggle-effects")  # a space belongs to one thread
        run_in_thread = partial(loop.run_in_executor, thread)
        stack = ExitStack()

        def open_service() -> EffectService:
            space = stack.enter_context(self._context.open_space())
            service = EffectService(space, replace(effects, notify=notify))
            stack.callback(service.detach)
            return service

        try:
            service = await run_in_thread(open_service)
            await self._repeat_rounds(service, thread)
        finally:
            closing = run_in_thread(stack.close)
            thread.shutdown(wait=False)
            await closing

    async def _repeat_rounds(self, service: EffectService, thread: Executor) -> None:
        seen: Hashable = None
        while not await wait_at_most(self._stopped.wait(), POLL_INTERVAL_S):
            wanted = self._wanted
            is_busy = await self._poll(service, thread, force=wanted != seen)
            seen = wanted
            settled = None if is_busy else seen
            if settled != self._settled:
                self._settled = settled
                self._wakeup.set()

    async def _poll(self, service: EffectService, thread: Executor, *, force: bool) -> bool:
        poll = partial(service.poll, force=force)
        try:
            return await asyncio.get_running_loop().run_in_executor(thread, poll)
        except InvalidError as error:  # a mistake in effects.toml must not stop running agents
            self._warn(f"This worker cannot start any effect: {error.message}. {error.next_step}")
            return False


def _summarize_queue(space: LocalSpace, snapshot: Snapshot) -> Hashable:
    """Return a value that changes whenever an effect may have become ready."""
    finished = frozenset(snapshot.branch.candidate_by_task.items())
    tasks, goal_entries = frozenset(snapshot.tasks), count_entries(space.read_snapshot())
    return snapshot.target.commit, snapshot.queue.paused, tasks, finished, goal_entries
