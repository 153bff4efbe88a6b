"""Cancellable long-running work, each job in its own thread so that it blocks nothing else."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import nullcontext
from contextvars import copy_context
from typing import Any

from waggle.interfaces.commands.context import Context


class CancellableThread:
    """Runs cancellable jobs alongside an event loop.

    The loop's default executor is not used: it has few threads, and jobs that run for hours would
    starve its other users.
    """

    def __init__(self) -> None:
        self._running: dict[Future[Any], Future[None]] = {}
        """Maps the result future of each running job to its stop future."""

    def start_job[T](self, work: Callable[[Future[None]], T]) -> tuple[Future[T], Future[None]]:
        """Start `work`. Return its result future and a future to cancel in order to stop it.

        `work` receives the stop future; see `bind_stop_future`.
        """
        stopped: Future[None] = Future()
        executor = ThreadPoolExecutor(1, "waggle")
        result_future = executor.submit(copy_context().run, work, stopped)
        executor.shutdown(wait=False)
        self._running[result_future] = stopped
        result_future.add_done_callback(self._running.pop)
        return result_future, stopped

    async def run_job[T](self, work: Callable[[Future[None]], T]) -> T:
        """Run `work` and return its result. If cancelled, stop the job and wait for it to end."""
        result_future, stopped = self.start_job(work)
        job = asyncio.wrap_future(result_future)
        try:
            return await asyncio.shield(job)
        except asyncio.CancelledError:
            stopped.cancel()
            # AnyIO cancels repeatedly, even during cleanup, so shield the wait if it is in use.
            anyio = sys.modules.get("anyio")
            with anyio.CancelScope(shield=True) if anyio else nullcontext():
                await asyncio.wait({job})
            job.exception()  # retrieve it so that asyncio does not log it
            raise

    def stop_all(self) -> None:
        """Stop all running jobs and wait for them to end. Any thread may call this."""
        running = dict(self._running)
        for stopped in running.values():
            stopped.cancel()
        wait(running)


def bind_stop_future(context: Context, stopped: Future[None]) -> None:
    """Make the command stop when `stopped` completes, or as soon as it can if it already has."""
    context.register_stop = lambda stop: stopped.add_done_callback(lambda _: stop())
