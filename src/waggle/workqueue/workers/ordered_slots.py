"""A limit on concurrent test runs that serves the oldest attempt first."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable


class OrderedSlots:
    """A semaphore that gives each free slot to the waiter with the lowest rank."""

    def __init__(self, count: int) -> None:
        self._count = self._free = count
        self._waiters: dict[asyncio.Event, int] = {}

    def resize(self, count: int) -> None:
        """Change the number of slots. Those who hold one keep it."""
        self._free += count - self._count
        self._count = count
        self._grant_free_slots()

    @contextlib.asynccontextmanager
    async def hold(
        self, rank: int, on_wait: Callable[[], None] = lambda: None
    ) -> AsyncIterator[None]:
        """Occupy a slot until the block ends. Call `on_wait` first if none is free."""
        granted = asyncio.Event()
        self._waiters[granted] = rank
        self._grant_free_slots()
        try:
            if not granted.is_set():
                on_wait()
            await granted.wait()
            yield
        finally:
            self._waiters.pop(granted, None)
            if granted.is_set():
                self._free += 1
                self._grant_free_slots()

    def _grant_free_slots(self) -> None:
        while self._free > 0 and self._waiters:
            first = min(self._waiters, key=self._waiters.__getitem__)
            del self._waiters[first]
            self._free -= 1
            first.set()
