"""Stored heartbeats: the highest counter wins, regardless of order and repetition."""

from __future__ import annotations

import sqlite3
import subprocess
import sys
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.core.log.format.heartbeat import (
    HEARTBEATS_MAX,
    Heartbeat,
    SignedHeartbeats,
    sign_heartbeats,
)
from waggle.core.log.journal.heartbeats import (
    RECORDS_MAX,
    DetectorState,
    HeartbeatStore,
    ReceivedHeartbeat,
)

NOW_MS = 1_767_225_600_000
KEYS = [Ed25519PrivateKey.from_private_bytes(bytes([n + 1]) * 32) for n in range(3)]
OWN = "ab" * 16
SEEDS = st.integers(0, 2**32 - 1)


@pytest.fixture
def heartbeats(tmp_path: Path) -> HeartbeatStore:
    return HeartbeatStore(str(tmp_path), "main")


def make_record(counter: int, *names: str, key: int = 0, at: int = NOW_MS) -> SignedHeartbeats:
    """Return a replica's record in which every agent has a new heartbeat."""
    heartbeats = [
        Heartbeat(name=n, counter=counter, at=at, since=at, lease=60) for n in names or ("ann",)
    ]
    return sign_heartbeats(KEYS[key], "main", counter, heartbeats)


def generate_history(random: Random, key: int) -> list[SignedHeartbeats]:
    """Return the successive records of one replica as its agents join, renew and leave."""
    latest: dict[str, Heartbeat] = {}
    records = []
    for counter in range(1, random.randrange(2, 9)):
        name, at = random.choice("abc"), NOW_MS + random.randrange(-9000, 9000)
        latest[name] = Heartbeat(name=name, counter=counter, at=at, since=at, lease=60)
        if random.random() < 0.2:
            latest.pop(random.choice("abc"), None)
        records.append(sign_heartbeats(KEYS[key], "main", counter, list(latest.values())))
    return records


def list_contents(heartbeats: HeartbeatStore) -> list[tuple[str, Heartbeat]]:
    return [(item.replica, item.heartbeat) for item in heartbeats.list_heartbeats()]


def merge(
    heartbeats: HeartbeatStore, signed: SignedHeartbeats, now_ms: int = NOW_MS, *, live: bool = True
) -> str:
    return heartbeats.store_record_if_newer(signed, now_ms, live=live, own_replica=OWN).status


@given(SEEDS)
def test_any_order_and_repetition_converge_on_newest_records(seed: int) -> None:
    random = Random(seed)
    histories = [generate_history(random, key) for key in range(3)]
    records = [first for history_records in histories for first in history_records]
    mixed = random.choices(records, k=len(records)) + random.sample(records, len(records))
    with TemporaryDirectory() as first, TemporaryDirectory() as second:
        straight, shuffled = HeartbeatStore(first, "main"), HeartbeatStore(second, "main")
        for history_records in histories:
            assert merge(straight, history_records[-1]) == "new"
        for signed in mixed:
            merge(shuffled, signed, live=random.random() < 0.5)
        assert list_contents(shuffled) == list_contents(straight)
        for history_records in histories:
            assert shuffled.get_signed_record(history_records[-1].replica) == history_records[-1]


@given(SEEDS)
def test_heartbeat_arrives_once_and_counters_never_decrease(seed: int) -> None:
    random = Random(seed)
    records = generate_history(random, 0)
    arrived: dict[str, int] = {}
    with TemporaryDirectory() as directory:
        heartbeats = HeartbeatStore(directory, "main")
        for signed in random.choices(records, k=2 * len(records)):
            for heartbeat in heartbeats.store_record_if_newer(
                signed, NOW_MS, live=True, own_replica=OWN
            ).new_heartbeats:
                assert heartbeat.counter > arrived.get(heartbeat.name, 0), seed
                arrived[heartbeat.name] = heartbeat.counter


def test_repeated_heartbeat_keeps_its_arrival_time(heartbeats: HeartbeatStore) -> None:
    merge(heartbeats, make_record(1, "ann"), NOW_MS)
    batch = [
        Heartbeat(name="ann", counter=1, at=NOW_MS, since=NOW_MS, lease=60),
        Heartbeat(name="bob", counter=2, at=NOW_MS, since=NOW_MS, lease=60),
    ]
    merge(heartbeats, sign_heartbeats(KEYS[0], "main", 2, batch), NOW_MS + 5000, live=False)
    ann, bob = heartbeats.list_heartbeats()
    assert (ann.received_ms, ann.live) == (NOW_MS, True)
    assert (bob.received_ms, bob.live) == (NOW_MS + 5000, False)


INVALID_RECORDS = {
    "forged": replace(make_record(9), signature=bytes(64)),
    "truncated": replace(make_record(9), body=make_record(9).body[:-1]),
    "signed by another key": replace(
        make_record(9), key=make_record(9, key=1).key, signature=make_record(9, key=1).signature
    ),
    "another space": replace(make_record(9), space="other"),
    "oversize": replace(make_record(9), body=b" " * 300_000),
    "future-dated": make_record(9, at=NOW_MS + DRIFT_MS_MAX + 1),
}


@pytest.mark.parametrize("name", INVALID_RECORDS)
def test_invalid_record_is_refused_with_reason_and_changes_nothing(
    heartbeats: HeartbeatStore, name: str
) -> None:
    merge(heartbeats, make_record(1))
    before = heartbeats.list_heartbeats()
    result = heartbeats.store_record_if_newer(
        INVALID_RECORDS[name], NOW_MS, live=True, own_replica=OWN
    )
    assert result.status == "refused"
    assert result.reason
    assert heartbeats.list_heartbeats() == before
    assert merge(heartbeats, make_record(2)) == "new"


# --- local heartbeats ----------------------------------------------------------------------------


def test_agent_must_join_before_renewing(heartbeats: HeartbeatStore) -> None:
    assert heartbeats.renew_membership(OWN, "ann", NOW_MS) is None
    assert heartbeats.renew_membership(OWN, "ann", NOW_MS, lease=60) is not None
    assert heartbeats.renew_membership(OWN, "bob", NOW_MS) is None
    assert heartbeats.remove_agent(OWN, "ann", NOW_MS)
    assert not heartbeats.remove_agent(OWN, "ann", NOW_MS)
    assert heartbeats.renew_membership(OWN, "ann", NOW_MS) is None


def test_renewal_keeps_note_and_task_until_changed(heartbeats: HeartbeatStore) -> None:
    def renew(note: str | None = None, doing: str | None = None) -> tuple[str, str | None]:
        renewed = heartbeats.renew_membership(OWN, "ann", NOW_MS, note=note, doing=doing)
        assert renewed is not None
        return renewed.heartbeat.note, renewed.heartbeat.doing

    heartbeats.renew_membership(OWN, "ann", NOW_MS, lease=60)
    assert renew(note="reading", doing="cd" * 32) == ("reading", "cd" * 32)
    assert renew() == ("reading", "cd" * 32)
    assert renew(note="", doing="") == ("", None)


def test_timely_renewal_keeps_start_time_and_late_one_resets_it(
    heartbeats: HeartbeatStore,
) -> None:
    heartbeats.renew_membership(OWN, "ann", NOW_MS, lease=60)
    timely = heartbeats.renew_membership(OWN, "ann", NOW_MS + 60_000)
    late = heartbeats.renew_membership(OWN, "ann", NOW_MS + 120_001)
    again = heartbeats.renew_membership(OWN, "ann", NOW_MS + 130_000)
    assert timely is not None
    assert late is not None
    assert again is not None
    assert (timely.had_expired, timely.heartbeat.since) == (False, NOW_MS)
    assert (late.had_expired, late.heartbeat.since) == (True, NOW_MS + 120_001)
    assert (again.had_expired, again.heartbeat.since) == (False, NOW_MS + 120_001)


@given(st.lists(st.tuples(st.sampled_from("abc"), st.integers(-10_000, 10_000)), max_size=20))
def test_own_counters_increase_for_any_clock(steps: list[tuple[str, int]]) -> None:
    now_ms, last = NOW_MS, 0
    with TemporaryDirectory() as directory:
        heartbeats = HeartbeatStore(directory, "main")
        for name, step in steps:
            now_ms += step
            renewed = heartbeats.renew_membership(OWN, name, now_ms, lease=60)
            assert renewed is not None
            assert renewed.heartbeat.counter > last
            assert renewed.heartbeat.since <= renewed.heartbeat.at == now_ms
            last = renewed.heartbeat.counter


def test_record_is_signed_once_per_change(heartbeats: HeartbeatStore) -> None:
    assert heartbeats.get_unsigned_record(OWN) is None
    own = make_record(1).replica
    heartbeats.renew_membership(own, "ann", NOW_MS, lease=60)
    result = heartbeats.get_unsigned_record(own)
    assert result is not None
    counter, batch = result
    signed = sign_heartbeats(KEYS[0], "main", counter, batch)
    heartbeats.renew_membership(own, "bob", NOW_MS, lease=60)
    heartbeats.save_signed_record(signed, counter)
    assert heartbeats.get_signed_record(own) is None, "it has changed meanwhile"
    result = heartbeats.get_unsigned_record(own)
    assert result is not None
    heartbeats.save_signed_record(sign_heartbeats(KEYS[0], "main", *result), result[0])
    assert heartbeats.get_unsigned_record(own) is None


def test_store_learns_its_used_counters_from_remote(heartbeats: HeartbeatStore) -> None:
    own = make_record(1).replica
    heartbeats.renew_membership(own, "ann", NOW_MS, lease=60)
    used = NOW_MS + 10_000
    result = heartbeats.store_record_if_newer(
        make_record(used, "zoe"), NOW_MS, live=False, own_replica=own
    )
    assert result.status == "older"
    assert result.new_heartbeats == ()
    assert [item.heartbeat.name for item in heartbeats.list_heartbeats()] == ["ann"], (
        "a device ignores copies of its own record"
    )
    (counter, _) = heartbeats.get_unsigned_record(own) or (0, [])
    assert counter > used


def test_agents_per_replica_are_limited(heartbeats: HeartbeatStore) -> None:
    for number in range(HEARTBEATS_MAX + 2):
        heartbeats.renew_membership(OWN, f"agent {number:03}", NOW_MS + number, lease=60)
    names = [item.heartbeat.name for item in heartbeats.list_heartbeats()]
    assert len(names) == HEARTBEATS_MAX
    assert names[0] == "agent 002", "the agent that was silent longest is evicted"


@pytest.mark.slow
def test_unknown_replicas_cannot_evict_known_ones(heartbeats: HeartbeatStore) -> None:
    merge(heartbeats, make_record(1))
    for number in range(RECORDS_MAX + 3):
        key = Ed25519PrivateKey.from_private_bytes((1000 + number).to_bytes(32, "big"))
        signed = sign_heartbeats(key, "main", 1, [])
        heartbeats.store_record_if_newer(
            signed, NOW_MS + number, live=True, own_replica=OWN, is_unknown=True
        )
    assert heartbeats.get_signed_record(make_record(1).replica) is not None
    assert [item.heartbeat.name for item in heartbeats.list_heartbeats()] == ["ann"]


# --- the file ---------------------------------------------------------------------------------


CORRUPT_CONTENTS = {
    "empty": b"",
    "no database": b"nonsense" * 1000,
    "the head of one": b"SQLite format 3\0" + bytes(4096),
}


@pytest.mark.parametrize("name", CORRUPT_CONTENTS)
def test_corrupt_file_is_recreated_and_counters_keep_increasing(
    heartbeats: HeartbeatStore, name: str
) -> None:
    first = heartbeats.renew_membership(OWN, "ann", NOW_MS, lease=60)
    Path(heartbeats.database.path).write_bytes(CORRUPT_CONTENTS[name])
    assert heartbeats.list_heartbeats() == []
    again = heartbeats.renew_membership(OWN, "ann", NOW_MS + 1, lease=60)
    assert first is not None
    assert again is not None
    assert again.heartbeat.counter > first.heartbeat.counter


def test_malformed_rows_are_treated_as_corruption(heartbeats: HeartbeatStore) -> None:
    heartbeats.renew_membership(OWN, "ann", NOW_MS, lease=60)
    with sqlite3.connect(heartbeats.database.path) as db:
        db.execute("UPDATE beat SET lease='long'")
    db.close()
    assert heartbeats.list_heartbeats() == []


def test_reading_creates_no_file(heartbeats: HeartbeatStore, tmp_path: Path) -> None:
    assert (heartbeats.list_heartbeats(), heartbeats.load_detector_states()) == ([], [])
    assert heartbeats.get_signed_record(OWN) is None
    assert list(tmp_path.iterdir()) == []


def test_detector_states_are_stored_for_other_processes(heartbeats: HeartbeatStore) -> None:
    state = DetectorState(
        replica=OWN, name="ann", level=2, phi_milli=5100, received_ms=NOW_MS, intervals_ms=(10, 20)
    )
    heartbeats.save_detector_states([state])
    assert heartbeats.load_detector_states() == [state]
    heartbeats.save_detector_states([])
    assert heartbeats.load_detector_states() == []


HEARTBEAT_SCRIPT = f"""
import sys
from waggle.core.log.journal.heartbeats import HeartbeatStore
store = HeartbeatStore(sys.argv[1], "main")
for number in range(50):
    print(store.renew_membership("{OWN}", sys.argv[2], {NOW_MS}, lease=60).heartbeat.counter)
"""


def test_concurrent_processes_lose_no_heartbeat(heartbeats: HeartbeatStore, tmp_path: Path) -> None:
    running = [
        subprocess.Popen(
            [sys.executable, "-c", HEARTBEAT_SCRIPT, str(tmp_path), name],
            stdout=subprocess.PIPE,
            text=True,
        )
        for name in ("ann", "bob", "eve")
    ]
    outputs = [process.communicate()[0].split() for process in running]
    assert [process.returncode for process in running] == [0, 0, 0]
    counters = sorted(int(counter) for output in outputs for counter in output)
    assert counters == list(range(NOW_MS, NOW_MS + 150))
    latest: dict[str, ReceivedHeartbeat] = {
        item.heartbeat.name: item for item in heartbeats.list_heartbeats()
    }
    for name, output in zip(("ann", "bob", "eve"), outputs, strict=True):
        assert latest[name].heartbeat.counter == int(output[-1])
