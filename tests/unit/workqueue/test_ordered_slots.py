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


def test_resizing_admits_waiters_and_takes_no_slot_from_a_holder():
    async def count_holders():
        slots, holders, ends = OrderedSlots(1), set(), [asyncio.Event() for _ in range(4)]

        async def use_slot(rank):
            async with slots.hold(rank):
                holders.add(rank)
                await ends[rank].wait()
                holders.remove(rank)

        async def settle():
            for _ in range(5):
                await asyncio.sleep(0)
            return sorted(holders)

        jobs = [asyncio.create_task(use_slot(rank)) for rank in range(4)]
        assert await settle() == [0]
        slots.resize(3)
        assert await settle() == [0, 1, 2]
        slots.resize(1)
        ends[0].set()
        assert await settle() == [1, 2]
        for end in ends:
            end.set()
        await asyncio.gather(*jobs)

    asyncio.run(count_holders())
