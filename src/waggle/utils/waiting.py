"""Wait for something in an event loop, but only for a limited time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable


async def wait_at_most(awaitable: Awaitable[object], timeout_s: float) -> bool:
    """Wait for `awaitable` and return True, or cancel it after `timeout_s` and return False."""
    try:
        async with asyncio.timeout(timeout_s):  # `wait_for` can lose a cancellation in Python 3.11
            await awaitable
    except TimeoutError:  # this is the result
        return False
    return True
