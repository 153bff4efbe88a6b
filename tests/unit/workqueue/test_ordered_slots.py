"""Test slots go to the oldest attempt, and none is lost to a cancellation."""

import asyncio
import random

import pytest

from waggle.workqueue.workers.ordered_slots import OrderedSlots


@pytest.mark.parametrize("seed", range(20))
def test_waiters_are_served_by_rank_whichever_are_canceled(seed):
    generator = random.Random(seed)
    ranks = generator.sample(range(8), 8)
    canceled = generator.sample(ranks, 4)
    served = []

    async def compete():
        slots, waiting = OrderedSlots(1), asyncio.Semaphore(0)

        async def use_slot(rank):
            async with slots.hold(rank, waiting.release):
                served.append(rank)

        async with slots.hold(0):
            jobs = {rank: asyncio.create_task(use_slot(rank)) for rank in ranks}
            for _ in ranks:
                await waiting.acquire()
            assert not served
        for rank in canceled:  # one of them may have been given the slot already
            jobs[rank].cancel()
        await asyncio.wait(jobs.values(), timeout=10)

    asyncio.run(compete())
    assert served == sorted({*ranks} - {*canceled})
