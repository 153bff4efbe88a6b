"""A handle on a running race: `async for event in race`, then `await race`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Generator
from typing import TYPE_CHECKING, Any, Self

from waggle.core.events import Event

if TYPE_CHECKING:
    from waggle.interfaces.commands.race.output import RaceResult


class RunningRace:
    """A running race. `await` returns its result, and `async for` yields all of its events.

    Iteration ends when the race does, and raises the race's error if it failed. The race stops on
    `stop`, or when a task that iterates over it or awaits it is cancelled.
    """

    def __init__(
        self, begin: Callable[[Callable[[Event], None]], Coroutine[Any, Any, RaceResult]]
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._events: asyncio.Queue[Event | None] = asyncio.Queue()
        self._task = self._loop.create_task(begin(self._queue_event))
        self._task.add_done_callback(lambda _: self._events.put_nowait(None))

    def _queue_event(self, event: Event) -> None:
        """Pass an event from the race's thread to the event loop."""
        self._loop.call_soon_threadsafe(self._events.put_nowait, event)

    def __await__(self) -> Generator[Any, None, RaceResult]:
        return self._task.__await__()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        try:
            event = await self._events.get()
        except asyncio.CancelledError:
            self._task.cancel()
            raise
        if event is None:
            self._events.put_nowait(None)  # so that later calls also end
            await self._task  # re-raises the race's error
            raise StopAsyncIteration
        return event

    async def stop(self) -> None:
        """Stop the race and wait for its agents to exit. Their work is kept."""
        self._task.cancel()
        await asyncio.wait({self._task})
