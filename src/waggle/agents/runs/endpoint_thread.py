"""The thread that sends a process's requests to models.

A connection belongs to one event loop, whereas a program may have several loops, at the same time
or in turn. So everything that calls share lives in a loop of its own.
"""

from __future__ import annotations

import asyncio
import atexit
import os
import threading
from collections.abc import Callable, Coroutine, Hashable
from typing import Any, cast

_STOP_TIMEOUT_S = 2.0


class EndpointThread:
    """A running event loop, and the objects that belong to it."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self._objects: dict[Hashable, object] = {}
        self._is_stopping = asyncio.Event()
        self._thread = threading.Thread(target=self._run_loop, name="waggle-models", daemon=True)
        self._thread.start()

    async def run[Result](self, coroutine: Coroutine[Any, Any, Result]) -> Result:
        """Run `coroutine` in this thread. Cancelling the caller cancels it too."""
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, self.loop))

    def share[Result](self, key: Hashable, create: Callable[[], Result]) -> Result:
        """Return the one object for `key`, which `create` makes at first."""
        if key not in self._objects:
            self._objects.setdefault(key, create())  # another thread may have been faster
        return cast("Result", self._objects[key])

    def stop(self) -> None:
        """Cancel the loop's tasks, which closes the connections, and end the thread."""
        self.loop.call_soon_threadsafe(self._is_stopping.set)
        self._thread.join(_STOP_TIMEOUT_S)

    def _run_loop(self) -> None:
        # `asyncio.run` would start a thread to clean up, which Python refuses while it exits.
        self.loop.run_until_complete(self._is_stopping.wait())
        while tasks := asyncio.all_tasks(self.loop):
            for task in tasks:
                task.cancel()
            self.loop.run_until_complete(asyncio.wait(tasks))
        self.loop.run_until_complete(self.loop.shutdown_asyncgens())
        self.loop.close()


class _CurrentThread:
    """Starts the thread on first use, and again in a forked child."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._thread: EndpointThread | None = None
        self._inherited: list[EndpointThread | None] = []

    def get(self) -> EndpointThread:
        with self._lock:
            self._thread = self._thread or EndpointThread()
            return self._thread

    def stop(self) -> None:
        with self._lock:
            if self._thread:
                self._thread.stop()
            self._thread = None

    def reset_in_child(self) -> None:
        # The parent still uses those sockets and their selector, so no finalizer may touch them.
        self._inherited.append(self._thread)
        self._thread = None
        self._lock = threading.Lock()


_CURRENT = _CurrentThread()
get_endpoint_thread = _CURRENT.get
stop_endpoint_thread = _CURRENT.stop
atexit.register(stop_endpoint_thread)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_CURRENT.reset_in_child)
