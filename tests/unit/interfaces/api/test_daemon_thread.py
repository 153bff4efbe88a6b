"""The sync daemon's thread starts and stops with the block, and reports its failures there."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from threading import Event

import pytest

from waggle.interfaces.api.daemon_thread import DaemonThread


def test_failure_of_the_daemon_interrupts_the_block() -> None:
    entered = Event()

    async def fail() -> None:
        await asyncio.to_thread(entered.wait)
        raise LookupError

    @asynccontextmanager
    async def serve() -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())
            yield

    async def program() -> None:
        async with DaemonThread(serve):
            entered.set()
            await asyncio.Event().wait()

    with pytest.raises(ExceptionGroup) as caught:
        asyncio.run(program())
    assert caught.group_contains(LookupError)


def test_daemon_has_stopped_when_a_cancelled_block_ends() -> None:
    stopped = Event()

    @asynccontextmanager
    async def serve() -> AsyncIterator[None]:
        yield
        stopped.set()

    async def program() -> None:
        async with asyncio.timeout(0), DaemonThread(serve):
            await asyncio.Event().wait()

    with pytest.raises(TimeoutError):
        asyncio.run(program())
    assert stopped.is_set()
