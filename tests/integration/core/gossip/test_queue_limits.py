"""The memory that a flood can occupy in a sync daemon is bounded.

The tests do not yield to the event loop during a flood, so nothing is processed and the queues fill
up as they would on an infinitely slow machine. They count Python's allocations, which unlike the
resident set size do not depend on the allocator or on scheduling.
"""

from __future__ import annotations

import asyncio
import tracemalloc
from collections.abc import Callable
from contextlib import closing
from typing import TYPE_CHECKING
from unittest.mock import Mock

import pytest

from waggle.core.sync.peer import EVENTS_BYTES_MAX, Peer, PeerEvent, SpaceQuery
from waggle.core.sync.space_session import (
    PENDING_RESPONSES_MAX,
    PENDING_SEGMENT_BYTES_MAX,
    Executors,
    SpaceSession,
)
from waggle.core.sync.wire import TOPIC_SEGMENT, MessageKey, compute_space_key
from waggle.core.sync.zenoh import LiveSettings

if TYPE_CHECKING:
    from tests.conftest import World

PROJECT = "ab" * 16
SENDER = "cd" * 16
MIB = 1024 * 1024


def create_peer() -> Peer:
    """Return a peer of the main space that has no connections."""
    return Peer(LiveSettings(), PROJECT, "1" * 32, ["main"], lambda: None)


def measure_peak_bytes(work: Callable[[], None]) -> int:
    """Run `work` and return the peak size of the Python objects that it allocated."""
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def run_in_session(world: World, work: Callable[[SpaceSession], None]) -> None:
    """Call `work` with a session whose background tasks are canceled before they start."""
    space = world.open_space()

    async def run() -> None:
        async with Executors(lambda _: pytest.fail("no task runs")).run() as executors:
            session = SpaceSession(space, create_peer(), executors, lambda: None, lambda _: None)
            with closing(session):
                work(session)

    asyncio.run(run())


def test_unread_messages_occupy_bounded_memory() -> None:
    peer, session, space_key = create_peer(), Mock(), compute_space_key(PROJECT, "main")

    def flood() -> None:
        for number in range(8 * EVENTS_BYTES_MAX // MIB):
            peer.on_message(
                session, MessageKey(space_key, f"{number:032x}", TOPIC_SEGMENT), bytes(MIB)
            )

    assert EVENTS_BYTES_MAX / 2 < measure_peak_bytes(flood) < 2 * EVENTS_BYTES_MAX


@pytest.mark.parametrize(("size", "count"), [(MIB, 256), (1, 50_000), (0, 50_000)])
def test_unprocessed_segments_occupy_bounded_memory(world: World, size: int, count: int) -> None:
    """A queued segment needs a task, which is much larger than a tiny segment itself."""

    def check(session: SpaceSession) -> None:
        def flood() -> None:
            for _ in range(count):
                session.handle_event(PeerEvent("main", SENDER, TOPIC_SEGMENT, bytes(size)))

        assert measure_peak_bytes(flood) < 1.5 * PENDING_SEGMENT_BYTES_MAX
        assert 0 < session.gossip.counters["frame: dropped"] < count

    run_in_session(world, check)


def test_requests_are_dropped_while_too_many_responses_are_unsent(world: World) -> None:
    request = Mock(data=b"?")

    def flood(session: SpaceSession) -> None:
        for _ in range(PENDING_RESPONSES_MAX + 100):
            session.respond_to_request(SpaceQuery("main", request))

    run_in_session(world, flood)
    assert request.drop.call_count == 100
