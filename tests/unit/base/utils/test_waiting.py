"""A cleanup ends before its caller does, whenever and however often the caller is canceled."""

from __future__ import annotations

import asyncio
import itertools

import pytest

from waggle.base.utils.waiting import finish_despite_cancellation

STEPS = 3


async def cancel_during_cleanup(moments, error=None):
    """Cancel at `moments`. Return the caller, whether it was canceled, and the steps it saw."""
    steps, seen = [], []

    async def clean_up():
        for step in range(STEPS):
            await asyncio.sleep(0)
            steps.append(step)
        if error:
            raise error

    async def call():
        try:
            await finish_despite_cancellation(clean_up())
        finally:
            seen.extend(steps)

    caller = asyncio.create_task(call())
    was_canceled = False
    for moment in itertools.count():
        await asyncio.sleep(0)
        if caller.done():
            break
        if moment in moments:
            was_canceled = caller.cancel()
    return caller, was_canceled, seen


def test_cleanup_ends_first_and_no_cancellation_is_lost():
    for count in range(4):
        for moments in itertools.combinations(range(STEPS + 5), count):
            caller, was_canceled, seen = asyncio.run(cancel_during_cleanup(moments))
            assert seen == list(range(STEPS)), moments
            assert caller.cancelled() == was_canceled, moments


@pytest.mark.parametrize("moments", [(), (1,)])
def test_error_of_the_cleanup_is_raised_even_after_a_cancellation(moments):
    error = OSError("the disk is full")
    caller, _, _ = asyncio.run(cancel_during_cleanup(moments, error))
    assert caller.exception() is error
