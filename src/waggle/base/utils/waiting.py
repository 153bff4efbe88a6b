"""Wait for something in an event loop: for a limited time, or until it has ended."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Coroutine


async def wait_at_most(awaitable: Awaitable[object], timeout_s: float) -> bool:
    """Wait for `awaitable` and return True, or cancel it after `timeout_s` and return False."""
    try:
        async with asyncio.timeout(timeout_s):
            await awaitable
    except TimeoutError:  # this is the result
        return False
    return True


async def finish_despite_cancellation(cleanup: Coroutine[object, object, None]) -> None:
    """Run `cleanup` to its end, and only then raise a cancellation that has arrived meanwhile.

    Unlike `asyncio.shield`, this lets the caller's caller rely on `cleanup` being over. An error
    of `cleanup` replaces the cancellation, as it does in a `finally` block.
    """
    job = asyncio.create_task(cleanup)
    cancellation = None
    while not job.done():
        try:
            await asyncio.wait([job])
        except asyncio.CancelledError as error:
            cancellation = error
    job.result()
    if cancellation is not None:
        raise cancellation
