"""A daemon's heartbeat handling without a network: what it publishes, accepts and suspects."""

from __future__ import annotations

import sqlite3

import pytest
from msgspec.structs import replace
from tests.conftest import World

from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.core.log.format.heartbeat import SignedHeartbeats
from waggle.core.log.journal.heartbeats import HeartbeatStore
from waggle.core.state.presence import FailureDetector, compute_presences
from waggle.core.sync import wire
from waggle.core.sync.heartbeats import SAVE_INTERVAL_S, LiveHeartbeats, get_own_signed_record

HEARTBEAT_S = 10


class FakeDaemon:
    """One side of the exchange: a space, its live heartbeats and its own monotonic clock."""

    def __init__(self, world: World, name: str, start_s: float = 0.0) -> None:
        self.space = world.open_space(name)
        self.heartbeats = HeartbeatStore(self.space.store_dir, "main")
        self.now_s = start_s
        self.live = self.create_live_heartbeats()

    def create_live_heartbeats(self) -> LiveHeartbeats:
        return LiveHeartbeats(self.space, FailureDetector())

    def write_heartbeat(self, name: str = "ann", lease: int = 600) -> None:
        self.heartbeats.renew_membership(
            self.space.replica, name, self.space.runtime.now_ms(), lease=lease
        )

    def receive(self, *messages: bytes) -> None:
        for message in messages:
            self.live.receive_message(message, self.now_s)

    def list_agent_names(self) -> list[str]:
        return [record.heartbeat.name for record in self.heartbeats.list_heartbeats()]

    def read_levels(self) -> dict[str, int]:
        self.live.update_suspicions(self.now_s)
        return {state.name: state.level for state in self.heartbeats.load_detector_states()}


@pytest.fixture
def sender(world: World) -> FakeDaemon:
    return FakeDaemon(world, "one")


@pytest.fixture
def receiver(world: World) -> FakeDaemon:
    return FakeDaemon(world, "two", start_s=5000.0)


def exchange_heartbeats(world: World, sender: FakeDaemon, receiver: FakeDaemon, count: int) -> None:
    """Have an agent of `sender` send regular heartbeats, and deliver them to `receiver`."""
    for _ in range(count):
        world.clock.advance_ms(HEARTBEAT_S * 1000)
        sender.now_s += HEARTBEAT_S
        receiver.now_s += HEARTBEAT_S
        sender.write_heartbeat()
        receiver.receive(*sender.live.collect_new_messages(sender.now_s))


def test_heartbeat_is_published_once_and_repeated_on_request(
    sender: FakeDaemon, receiver: FakeDaemon
) -> None:
    assert sender.live.collect_new_messages(0.0) == sender.live.get_messages_to_resend() == []
    sender.write_heartbeat()
    (message,) = sender.live.collect_new_messages(0.0)
    sender.now_s += 100
    assert sender.live.collect_new_messages(sender.now_s) == []
    assert sender.live.get_messages_to_resend() == [message]
    receiver.receive(message, message)
    assert receiver.list_agent_names() == ["ann"]
    assert receiver.live.rejected_count == 0


def test_record_signed_by_a_sync_is_still_published(sender: FakeDaemon) -> None:
    sender.write_heartbeat()
    signed = get_own_signed_record(sender.space, sender.heartbeats)
    assert signed is not None
    assert sender.live.collect_new_messages(0.0) == [wire.encode_message(signed)]


def test_silence_is_suspected_until_the_next_heartbeat(
    world: World, sender: FakeDaemon, receiver: FakeDaemon
) -> None:
    exchange_heartbeats(world, sender, receiver, 12)
    assert sender.read_levels() == receiver.read_levels() == {"ann": 0}
    world.clock.advance_ms(4 * HEARTBEAT_S * 1000)
    receiver.now_s += 4 * HEARTBEAT_S
    sender.now_s += 4 * HEARTBEAT_S
    assert sender.read_levels() == receiver.read_levels() == {"ann": 3}
    (state,) = receiver.heartbeats.load_detector_states()
    assert state.received_ms == world.clock() - 4 * HEARTBEAT_S * 1000
    exchange_heartbeats(world, sender, receiver, 1)
    assert receiver.read_levels() == {"ann": 0}


def test_wall_clock_jump_neither_causes_nor_hides_suspicion(
    world: World, sender: FakeDaemon, receiver: FakeDaemon
) -> None:
    exchange_heartbeats(world, sender, receiver, 12)
    for jump_ms in (3_600_000, -7_200_000):
        world.clock.advance_ms(jump_ms)
        receiver.now_s += 1.5
        assert receiver.read_levels() == {"ann": 0}
    receiver.now_s += 4 * HEARTBEAT_S
    assert receiver.read_levels() == {"ann": 3}


@pytest.mark.parametrize(("delay_ms", "jump_ms"), [(0, 0), (30, 0), (0, -5000)])
def test_suspicion_is_shown_however_the_two_clocks_differ(
    world: World, sender: FakeDaemon, receiver: FakeDaemon, delay_ms: int, jump_ms: int
) -> None:
    exchange_heartbeats(world, sender, receiver, 12)
    sender.write_heartbeat()
    messages = sender.live.collect_new_messages(sender.now_s + HEARTBEAT_S)
    # A busy daemon stores a heartbeat some time after it has read its monotonic clock.
    world.clock.advance_ms(delay_ms)
    receiver.receive(*messages)
    world.clock.advance_ms(4 * HEARTBEAT_S * 1000 - delay_ms + jump_ms)
    receiver.now_s += 4 * HEARTBEAT_S
    receiver.live.update_suspicions(receiver.now_s)
    store = receiver.heartbeats
    (ann,) = compute_presences(
        [], store.list_heartbeats(), store.load_detector_states(), world.clock()
    )
    assert (ann.state, ann.level) == ("suspect", 3)


def test_repeated_record_is_not_an_arrival(
    world: World, sender: FakeDaemon, receiver: FakeDaemon
) -> None:
    exchange_heartbeats(world, sender, receiver, 12)
    for _ in range(8):
        receiver.now_s += 5
        receiver.receive(*sender.live.get_messages_to_resend())
    assert receiver.read_levels() == {"ann": 3}


def test_learned_intervals_survive_a_daemon_restart(
    world: World, sender: FakeDaemon, receiver: FakeDaemon
) -> None:
    exchange_heartbeats(world, sender, receiver, 12)
    receiver.read_levels()
    receiver.now_s += SAVE_INTERVAL_S + 1
    receiver.read_levels()
    receiver.live, receiver.now_s = receiver.create_live_heartbeats(), 3.0
    exchange_heartbeats(world, sender, receiver, 1)
    receiver.now_s += 4 * HEARTBEAT_S
    assert receiver.read_levels() == {"ann": 3}


def test_agent_that_left_is_no_longer_tracked(
    world: World, sender: FakeDaemon, receiver: FakeDaemon
) -> None:
    sender.write_heartbeat("bob")
    exchange_heartbeats(world, sender, receiver, 3)
    assert set(receiver.read_levels()) == {"ann", "bob"}
    sender.heartbeats.remove_agent(sender.space.replica, "bob", world.clock())
    exchange_heartbeats(world, sender, receiver, 1)
    receiver.now_s += SAVE_INTERVAL_S + 1
    assert set(receiver.read_levels()) == {"ann"}


def test_rejected_messages_are_counted_and_change_nothing(
    world: World, sender: FakeDaemon, receiver: FakeDaemon
) -> None:
    sender.write_heartbeat()
    (message,) = sender.live.collect_new_messages(0.0)
    signed = wire.decode_message(message)
    assert isinstance(signed, SignedHeartbeats)
    receiver.receive(
        wire.encode_message(replace(signed, signature=bytes(64))),
        wire.encode_message(replace(signed, space="other")),
        message[:-1],
        b"",
        wire.encode_message(
            wire.LogRequest(space="main", replica=sender.space.replica, after=0, limit=1)
        ),
    )
    world.clock.advance_ms(-DRIFT_MS_MAX - 1)
    receiver.receive(message)
    assert receiver.live.rejected_count == 6
    assert receiver.list_agent_names() == []
    assert receiver.read_levels() == {}


def test_received_record_of_the_own_replica_is_rejected(sender: FakeDaemon) -> None:
    sender.write_heartbeat()
    (message,) = sender.live.collect_new_messages(0.0)
    sender.receive(message)
    assert sender.live.rejected_count == 1


def test_locked_heartbeat_file_does_not_stop_the_daemon(sender: FakeDaemon) -> None:
    sender.write_heartbeat()
    assert sender.live.collect_new_messages(0.0)
    with sqlite3.connect(sender.heartbeats.database.path, isolation_level=None) as db:
        db.execute("BEGIN EXCLUSIVE")
        sender.now_s += 5
        assert sender.live.collect_new_messages(sender.now_s) == []
        sender.live.update_suspicions(sender.now_s)
        assert sender.live.error is not None
        assert sender.live.error.code == "busy"
        db.execute("ROLLBACK")
    db.close()
    sender.write_heartbeat()
    sender.now_s += 5
    assert sender.live.collect_new_messages(sender.now_s)
