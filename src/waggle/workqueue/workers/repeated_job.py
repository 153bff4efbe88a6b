"""A transfer that is repeated beside a worker's loop, which waits for it only briefly."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable

from msgspec import Struct

from waggle.base.utils.waiting import wait_at_most
from waggle.workqueue.integration.remote_branches import STALL_S


class RequestedRun(Struct):
    """One run of a job, which serves all requests that were made before it started."""

    ended_s: float = math.inf
    """When it ended, on the event loop's clock."""

    @property
    def has_ended(self) -> bool:
        return self.ended_s != math.inf


class RepeatedJob:
    """Runs a job on request and whenever it is due, never twice at once."""

    def __init__(
        self, run: Callable[[bool], Awaitable[float]], on_change: Callable[[], None]
    ) -> None:
        """Store the dependencies.

        `run` is told whether it was requested, and returns the seconds until it is due again.
        `on_change` is called when a requested run ends, a stall begins or ends, or the job dies.
        """
        self.is_running = False
        self.is_stalled = False
        """Whether the current run, or else the last one, has taken longer than `STALL_S`."""
        self.held_until_s = -math.inf
        """No run starts before this, even on request."""
        self._run = run
        self._on_change = on_change
        self._requested: RequestedRun | None = None
        self._due_s = math.inf
        self._rescheduled = asyncio.Event()
        self._progressed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self, delay_s: float) -> None:
        """Start the job, whose first run is due after `delay_s`."""
        self.schedule_within(delay_s)
        self._task = asyncio.create_task(self._run_forever())
        self._task.add_done_callback(lambda _task: self._report_progress())

    def cancel(self) -> None:
        """End the job. A thread of the current run is left to finish."""
        if self._task is not None:
            self._task.cancel()

    def raise_error(self) -> None:
        """Raise the exception that has ended the job, if one has."""
        if self._task is not None and self._task.done() and not self._task.cancelled():
            self._task.result()

    def request_run(self) -> RequestedRun:
        """Ask for a run that starts after this call."""
        if self._requested is None:
            self._requested = RequestedRun()
            self._rescheduled.set()
        return self._requested

    def schedule_within(self, delay_s: float) -> None:
        """Make the next run due after at most `delay_s`."""
        self._due_s = min(self._due_s, _now_s() + delay_s)
        self._rescheduled.set()

    @property
    def is_held(self) -> bool:
        return _now_s() < self.held_until_s

    async def wait_briefly(self, run: RequestedRun) -> bool:
        """Wait for the end of `run` unless the job is stalled or held. Return whether it ended."""
        await self._wait_until(lambda: run.has_ended or self.is_stalled or self.is_held)
        return run.has_ended

    async def wait_for_run(self, run: RequestedRun) -> None:
        """Wait until `run` has ended."""
        await self._wait_until(lambda: run.has_ended)

    async def finish_current_run(self, *, is_brief: bool) -> None:
        """Start no further run, and wait for the current one; if `is_brief`, until it stalls."""
        self.held_until_s = math.inf
        await self._wait_until(lambda: not self.is_running or (is_brief and self.is_stalled))

    async def _wait_until(self, is_over: Callable[[], bool]) -> None:
        while not is_over() and self._task is not None and not self._task.done():
            self._progressed.clear()
            await self._progressed.wait()
        self.raise_error()

    async def _run_forever(self) -> None:
        while True:
            while (delay_s := self._compute_delay_s()) > 0:
                self._rescheduled.clear()
                await wait_at_most(self._rescheduled.wait(), delay_s)
            await self._run_once()

    def _compute_delay_s(self) -> float:
        start_s = self._due_s
        if self._requested is not None:
            start_s = -math.inf
        return max(start_s, self.held_until_s) - _now_s()

    async def _run_once(self) -> None:
        requested, self._requested = self._requested, None
        was_stalled = self.is_stalled
        self._due_s = math.inf
        self.is_running = True
        since_s = _now_s()
        timer = asyncio.get_running_loop().call_later(STALL_S, self._mark_stalled)
        try:
            delay_s = await self._run(requested is not None)
        finally:
            timer.cancel()
            self.is_running = False
        self.is_stalled = _now_s() - since_s >= STALL_S
        self.schedule_within(delay_s)
        self._progressed.set()
        if requested is not None:
            requested.ended_s = _now_s()
        if requested is not None or was_stalled or self.is_stalled:
            self._on_change()

    def _mark_stalled(self) -> None:
        self.is_stalled = True
        self._report_progress()

    def _report_progress(self) -> None:
        self._progressed.set()
        self._on_change()


def _now_s() -> float:
    return asyncio.get_running_loop().time()
