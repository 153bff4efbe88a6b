"""Runs the sync daemon of `async with waggle.open()` in a thread with its own event loop.

The daemon keeps working while the program blocks its own loop, for example to wait for a process
pool. A forked child does not inherit the thread, so its exit cannot shut down the parent's daemon.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager

POLL_INTERVAL_S = 0.1
"""A forked child that closes its copy of an event loop stops threads from waking the parent's."""


class DaemonThread:
    """An asynchronous context in which the daemon runs.

    If the daemon fails, the block is cancelled and the daemon's error is raised in its place.
    """

    def __init__(self, serve: Callable[[], AbstractAsyncContextManager[object]]) -> None:
        self._serve = serve
        self._pid = os.getpid()
        self._started: Future[None] = Future()
        self._stop_requested: Future[None] = Future()
        self._ended: Future[BaseException | None] = Future()
        self._has_cancelled_block = False
        for future in (self._started, self._stop_requested, self._ended):
            future.set_running_or_notify_cancel()  # cancelling a waiter must not cancel these

    async def __aenter__(self) -> None:
        self._task = asyncio.current_task()
        threading.Thread(target=self._run_loop, name="waggle-sync", daemon=True).start()
        self._outcome = asyncio.wrap_future(self._ended)
        try:
            await asyncio.wait(
                (asyncio.wrap_future(self._started), self._outcome),
                return_when=asyncio.FIRST_COMPLETED,
            )
        except BaseException:
            await self.__aexit__()
            raise
        if self._outcome.done():
            await self.__aexit__()
        self._outcome.add_done_callback(self._cancel_block)

    async def __aexit__(self, *_: object) -> None:
        if os.getpid() != self._pid:
            return
        self._stop_requested.set_result(None)
        if self._has_cancelled_block and self._task is not None:
            self._task.uncancel()
        try:
            while not self._ended.done():
                await asyncio.wait([self._outcome], timeout=POLL_INTERVAL_S)
        finally:  # even if this task is cancelled, the daemon's lock is free when the block ends
            if (error := self._ended.result()) is not None:
                raise error

    def _cancel_block(self, _outcome: object) -> None:
        if self._task is not None and not self._stop_requested.done():
            self._has_cancelled_block = self._task.cancel()

    def _run_loop(self) -> None:
        try:
            asyncio.run(self._serve_until_stopped())
        except BaseException as error:  # noqa: BLE001 - `__aexit__` raises it
            self._ended.set_result(error)
        else:
            self._ended.set_result(None)

    async def _serve_until_stopped(self) -> None:
        async with self._serve():
            self._started.set_result(None)
            await asyncio.wrap_future(self._stop_requested)
