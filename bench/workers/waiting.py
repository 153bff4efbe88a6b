"""Steps in the current directory's store: `python waiting.py untrusted|person|beside COUNT`."""

import asyncio
import sys
import time
from contextlib import suppress
from statistics import median

import waggle

PAIRS = 5
STEPS = 10
PAUSE_S = 0.2
SETTLE_S = 4
"""The time after which new calls look at the log no more often than old ones."""


async def add_steps(space: waggle.Space, kind: str, count: int) -> None:
    """Leave `count` questions for a person, or decide so many steps."""
    for number in range(count):
        if kind == "person":
            with suppress(waggle.OpenQuestionError):
                await space.decide(f"Delete post {number}?", person=True, wait=0)
        else:
            await space.decide(f"Label post {number}.", agents=lambda _prompt: "fine")


async def _measure_step_s(space: waggle.Space) -> float:
    start_s = time.process_time()
    for _ in range(STEPS):
        await space.decide(f"Label post {time.time_ns()}.", agents=lambda _prompt: "fine")
        await asyncio.sleep(PAUSE_S)
    return (time.process_time() - start_s) / STEPS


async def _print_step_costs(space: waggle.Space, count: int) -> None:
    """Print the CPU time of a step alone, and beside `count` calls that wait."""
    alone_s, beside_s = [], []
    for _ in range(PAIRS):
        alone_s.append(await _measure_step_s(space))
        calls = [space.decide(f"Delete post {number}?", person=True) for number in range(count)]
        jobs = list(map(asyncio.create_task, calls))
        await asyncio.sleep(SETTLE_S)
        beside_s.append(await _measure_step_s(space))
        for job in jobs:
            job.cancel()
        await asyncio.wait(jobs)
    print(median(alone_s), median(beside_s))


if __name__ == "__main__":
    with waggle.open() as opened:
        if sys.argv[1] == "beside":
            asyncio.run(_print_step_costs(opened, int(sys.argv[2])))
        else:
            asyncio.run(add_steps(opened, sys.argv[1], int(sys.argv[2])))
