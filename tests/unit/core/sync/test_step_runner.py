"""A daemon's steps run immediately on a wake-up, and a failing step ends the daemon."""

from __future__ import annotations

import asyncio

import pytest

from waggle.core.sync.node import StepRunner


class Work:
    """Consumes one item per step, and goes idle after each 0."""

    def __init__(self, *items: int) -> None:
        self.remaining = [*items]
        self.idle = asyncio.Event()

    def step(self) -> bool:
        more = self.remaining.pop(0) > 0
        if not more:
            self.idle.set()
        return more


def test_steps_continue_while_there_is_work_and_run_on_wakeup() -> None:
    async def run_steps() -> None:
        work, runner = Work(2, 1, 0, 0), StepRunner()
        runner.wake()
        assert len(work.remaining) == 4, "it does not run yet"
        running = asyncio.create_task(runner.run(work.step))
        await work.idle.wait()
        assert work.remaining == [0]
        runner.wake()
        assert not work.remaining
        running.cancel()
        await asyncio.wait([running])
        runner.wake()  # a step would raise, because no items remain

    asyncio.run(run_steps())


def test_step_error_is_raised_by_run_and_not_by_wake() -> None:
    async def fail() -> None:
        work, runner = Work(0), StepRunner()
        running = asyncio.create_task(runner.run(work.step))
        await work.idle.wait()
        runner.wake()
        runner.wake()
        await running

    with pytest.raises(IndexError):
        asyncio.run(fail())
