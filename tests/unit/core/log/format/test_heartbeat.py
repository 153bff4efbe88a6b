"""Heartbeat records round-trip when validly signed and are rejected otherwise."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.base.utils.ids import derive_replica_id
from waggle.core.log.format.heartbeat import (
    FILE_BYTES_MAX,
    HEARTBEATS_MAX,
    NOTE_CHARS_MAX,
    RECORD_BYTES_MAX,
    Heartbeat,
    SignedHeartbeats,
    build_signed_payload,
    decode_record,
    encode_record_file,
    parse_record_file,
    sign_heartbeats,
    verify_record,
)

GOLDEN = Path(__file__).parent / "golden"
KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
OTHER = Ed25519PrivateKey.from_private_bytes(bytes(range(1, 33)))
NOW_MS = 1_767_225_600_000
ANN = Heartbeat(name="ann", counter=7, at=NOW_MS, since=NOW_MS - 5, lease=300)
BOB = Heartbeat(name="b\u00f6b", counter=3, at=NOW_MS, since=0, lease=10, note="x", doing="ab" * 32)
PRINTABLE = st.characters(codec="utf-8", exclude_categories=("C", "Z"))
NAMES = st.text(PRINTABLE | st.just(" "), min_size=1, max_size=128)
HEARTBEATS = st.builds(
    Heartbeat, name=NAMES, counter=st.integers(1, 100), at=st.integers(NOW_MS - 100, NOW_MS),
    since=st.integers(0, NOW_MS - 100), lease=st.integers(10, 604_800),
    note=st.text(st.characters(codec="utf-8"), max_size=NOTE_CHARS_MAX),
    doing=st.none() | st.just("ab" * 32),
)  # fmt: skip


def make_signed_record(
    *heartbeats: Heartbeat, counter: int = 9, key: Ed25519PrivateKey = KEY
) -> SignedHeartbeats:
    return sign_heartbeats(key, "main", counter, heartbeats or (ANN, BOB))


def sign_raw_body(body: object, *, space: str = "main") -> SignedHeartbeats:
    """Return a correctly signed record with an arbitrary body."""
    raw = body if isinstance(body, bytes) else json.dumps(body).encode()
    public = KEY.public_key().public_bytes_raw()
    replica = derive_replica_id(public)
    payload = build_signed_payload("main", replica, raw)
    return SignedHeartbeats(
        space=space, replica=replica, body=raw, key=public, signature=KEY.sign(payload)
    )


@given(st.lists(HEARTBEATS, max_size=8, unique_by=lambda heartbeat: heartbeat.name))
def test_signed_record_round_trips_over_wire_and_file(heartbeats: list[Heartbeat]) -> None:
    signed_record = sign_heartbeats(KEY, "m", 100, heartbeats)
    from_wire = msgspec.msgpack.decode(msgspec.msgpack.encode(signed_record), type=SignedHeartbeats)
    from_disk = parse_record_file(encode_record_file(signed_record), "m", signed_record.replica)
    assert from_wire == from_disk == signed_record
    record = verify_record(signed_record, "m", NOW_MS)
    assert record.counter == 100
    assert record.beats == tuple(sorted(heartbeats, key=lambda heartbeat: heartbeat.name))


@pytest.mark.parametrize(
    ("name", "written"),
    [
        ("beats.wire", msgspec.msgpack.encode(make_signed_record()).hex().encode()),
        ("beats", encode_record_file(make_signed_record())),
    ],
)
def test_encoding_matches_version_1(name: str, written: bytes) -> None:
    assert (GOLDEN / name).read_bytes().rstrip() == written.rstrip()
    assert verify_record(make_signed_record(), "main", NOW_MS).beats == (ANN, BOB)


def make_record_body(**changes: object) -> dict[str, object]:
    return {"counter": 9, "beats": [{**msgspec.to_builtins(ANN), **changes}]}


OVERSIZED_RECORD = {
    "counter": 9,
    "beats": [{**msgspec.to_builtins(ANN), "name": f"{n:03}"} for n in range(HEARTBEATS_MAX + 1)],
}
DUPLICATE_RECORD = {"counter": 9, "beats": [msgspec.to_builtins(ANN)] * 2}
INVALID_RECORDS: dict[str, tuple[Callable[[], SignedHeartbeats], str]] = {
    "forged": (lambda: replace(make_signed_record(), signature=bytes(64)), "does not match"),
    "truncated": (
        lambda: replace(make_signed_record(), body=make_signed_record().body[:-1]),
        "does not match",
    ),
    "cut short and signed": (lambda: sign_raw_body(make_signed_record().body[:-1]), "truncated"),
    "signed by another": (
        lambda: replace(
            make_signed_record(),
            key=make_signed_record(key=OTHER).key,
            signature=make_signed_record(key=OTHER).signature,
        ),
        "key does not belong",
    ),
    "another's record": (
        lambda: replace(make_signed_record(key=OTHER), replica=make_signed_record().replica),
        "key does not belong",
    ),
    "another space's": (
        lambda: replace(make_signed_record(), space="other"),
        "belong to another space",
    ),
    "signed for another space": (
        lambda: replace(sign_heartbeats(KEY, "other", 9, [ANN]), space="main"),
        "does not match",
    ),
    "too large": (
        lambda: replace(make_signed_record(), body=bytes(RECORD_BYTES_MAX + 1)),
        "the limit is",
    ),
    "in the future": (
        lambda: sign_raw_body(make_record_body(at=NOW_MS + DRIFT_MS_MAX + 1)),
        "future",
    ),
    "newer than its record": (
        lambda: sign_raw_body(make_record_body(counter=10)),
        "newer than its record",
    ),
    "alive since after": (
        lambda: sign_raw_body(make_record_body(since=NOW_MS + 1)),
        "`since` is later",
    ),
    "an agent twice": (lambda: sign_raw_body(DUPLICATE_RECORD), "not sorted by unique names"),
    "a name that moves the cursor": (
        lambda: sign_raw_body(make_record_body(name="\x1b[2J")),
        "not printable",
    ),
    "a lease of years": (lambda: sign_raw_body(make_record_body(lease=2**31)), "lease"),
    "a negative counter": (lambda: sign_raw_body(make_record_body(counter=-1)), "counter"),
    "a float": (lambda: sign_raw_body(make_record_body(at=0.5)), "Expected `int`"),
    "a long note": (lambda: sign_raw_body(make_record_body(note="x" * 201)), "note"),
    "too many agents": (lambda: sign_raw_body(OVERSIZED_RECORD), "length <= 256"),
    "no JSON": (lambda: sign_raw_body(b"\xff"), "malformed"),
}


@pytest.mark.parametrize("name", INVALID_RECORDS)
def test_invalid_record_is_rejected_with_reason(name: str) -> None:
    make, reason = INVALID_RECORDS[name]
    with pytest.raises(ValueError, match=reason):
        verify_record(make(), "main", NOW_MS)


def test_invalid_heartbeat_is_not_signed() -> None:
    with pytest.raises(ValueError, match="note"):
        make_signed_record(replace(ANN, note="x" * (NOTE_CHARS_MAX + 1)))


def test_heartbeat_within_clock_drift_is_accepted() -> None:
    ahead = replace(ANN, at=NOW_MS + DRIFT_MS_MAX)
    assert verify_record(make_signed_record(ahead), "main", NOW_MS).beats == (ahead,)


def test_oversized_record_drops_oldest_heartbeats() -> None:
    heartbeats = [
        Heartbeat(name=f"{n:03}" + "\u00fc" * 125, counter=n + 1, at=NOW_MS, since=0, lease=10,
             note="\U0001f41d" * NOTE_CHARS_MAX)
        for n in range(HEARTBEATS_MAX)
    ]  # fmt: skip
    record = decode_record(sign_heartbeats(KEY, "main", HEARTBEATS_MAX, heartbeats).body)
    assert 100 < len(record.beats) < HEARTBEATS_MAX
    assert list(record.beats) == heartbeats[-len(record.beats) :]


@given(st.binary(max_size=200), st.integers(0, 500))
def test_any_file_parses_as_record_or_raises_value_error(junk: bytes, offset: int) -> None:
    valid_file = encode_record_file(make_signed_record())
    for data in (junk, valid_file[:offset] + junk + valid_file[offset:], valid_file[:offset]):
        try:
            verify_record(
                parse_record_file(data, "main", make_signed_record().replica), "main", NOW_MS
            )
        except ValueError:
            continue
        assert parse_record_file(data, "main", make_signed_record().replica) == make_signed_record()


def test_oversized_file_is_rejected() -> None:
    with pytest.raises(ValueError, match="the limit is"):
        parse_record_file(bytes(FILE_BYTES_MAX + 1), "main", make_signed_record().replica)
