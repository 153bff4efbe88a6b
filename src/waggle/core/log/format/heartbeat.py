"""Heartbeats: one signed record for all agents of a replica.

Heartbeats are not log entries and leave no history. A replica's record is a last-writer-wins
register ordered by its counter (Shapiro, Preguica, Baquero, Zawirski, "A comprehensive study of
Convergent and Commutative Replicated Data Types", 2011, section 3.2.1). Each agent's heartbeat
carries the counter of the record in which it first appeared, so an unchanged heartbeat in a later
record does not show that the agent is alive.

The signed bytes start with their own domain prefix, so no other kind of signature
(signed_lines.py) can be passed off as a heartbeat. The body is stored exactly as received and
never re-encoded.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta, Struct

from waggle.base.utils.clock import DRIFT_MS_MAX, SPACE_CHARS_MAX
from waggle.base.utils.ids import derive_replica_id, is_hex
from waggle.base.utils.parsing import decode_json
from waggle.core.log.format.entry import Id, LeaseSeconds, Millis, Name, encode_canonical
from waggle.core.log.format.signed_lines import (
    PublicKey,
    ReplicaId,
    Signature,
    build_signature_prefix,
    verify_replica_signature,
)

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

HEARTBEATS_MAX = 256
"""The maximum number of agents in one record."""
RECORD_BYTES_MAX = 256 * 1024
"""The maximum size of a record's body."""
COUNTER_MAX = 2**53 - 1
NOTE_CHARS_MAX = 200
FILE_BYTES_MAX = RECORD_BYTES_MAX + 1024
"""The maximum size of a record file: the body, plus a line with the key and signature."""
_SIGNATURE_DOMAIN = b"waggle/1 beats\0"

SpaceName = Annotated[str, Meta(min_length=1, max_length=SPACE_CHARS_MAX)]
Counter = Annotated[int, Meta(ge=1, le=COUNTER_MAX)]
Note = Annotated[str, Meta(max_length=NOTE_CHARS_MAX)]


class Heartbeat(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """The latest heartbeat of one agent.

    Invariant after `verify_record`: `since` is not later than `at`.
    """

    name: Name
    counter: Counter
    """The counter of the record in which this heartbeat first appeared."""
    at: Millis
    since: Millis
    """The time since which the agent's lease has been renewed without a gap."""
    lease: LeaseSeconds
    note: Note = ""
    doing: Id | None = None
    """The task that the agent is working on."""


class HeartbeatRecord(Struct, frozen=True, kw_only=True):
    """The latest heartbeats of a replica's agents.

    Invariant after `verify_record`: the names are sorted and unique, and no heartbeat's counter
    exceeds the record's.
    """

    counter: Counter
    beats: Annotated[tuple[Heartbeat, ...], Meta(max_length=HEARTBEATS_MAX)]


class SignedHeartbeats(Struct, frozen=True, kw_only=True, array_like=True):
    """An encoded record with its replica's signature.

    The field order is part of the wire format. Later versions may add fields at the end.
    """

    space: SpaceName
    replica: ReplicaId
    body: Annotated[bytes, Meta(max_length=RECORD_BYTES_MAX)]
    """A `HeartbeatRecord` as canonical JSON."""
    key: PublicKey
    """A raw Ed25519 public key."""
    signature: Signature
    """A raw Ed25519 signature."""


class _SignatureLine(Struct, frozen=True):
    """The second line of a record file."""

    key: str
    signature: str


def build_signed_payload(space: str, replica: str, body: bytes) -> bytes:
    """Return the bytes that a record's signature covers. Raise ValueError for an invalid name."""
    return build_signature_prefix(_SIGNATURE_DOMAIN, space, replica) + body


def sign_heartbeats(
    key: Ed25519PrivateKey, space: str, counter: int, heartbeats: Sequence[Heartbeat]
) -> SignedHeartbeats:
    """Return a record signed by the replica that owns `key`.

    If the record would be too large, the oldest heartbeats are omitted. Raise ValueError if a value
    is malformed or there are more than HEARTBEATS_MAX.
    """
    included = sorted(heartbeats, key=lambda heartbeat: heartbeat.counter)
    body = _encode_record(counter, included)
    while len(body) > RECORD_BYTES_MAX:
        included = included[max(1, len(included) // 16) :]
        body = _encode_record(counter, included)
    decode_record(body)
    public_key = key.public_key().public_bytes_raw()
    replica = derive_replica_id(public_key)
    signature = key.sign(build_signed_payload(space, replica, body))
    return SignedHeartbeats(
        space=space, replica=replica, body=body, key=public_key, signature=signature
    )


def _encode_record(counter: int, heartbeats: Sequence[Heartbeat]) -> bytes:
    ordered = tuple(sorted(heartbeats, key=lambda heartbeat: heartbeat.name))
    return encode_canonical(HeartbeatRecord(counter=counter, beats=ordered))


def verify_record(signed: SignedHeartbeats, space: str, now_ms: int) -> HeartbeatRecord:
    """Verify and decode a signed record, or raise ValueError with the reason.

    It must belong to `space`, be within the limits, be signed by its own replica and not be ahead
    of the wall clock `now_ms`, because a post-dated heartbeat would keep a dead agent alive.
    """
    if signed.space != space:
        raise ValueError("the heartbeats belong to another space")
    if len(signed.body) > RECORD_BYTES_MAX:
        raise ValueError(
            f"the heartbeats have {len(signed.body)} bytes; the limit is {RECORD_BYTES_MAX}"
        )
    payload = build_signed_payload(space, signed.replica, signed.body)
    verify_replica_signature(signed.replica, signed.key, signed.signature, payload)
    record = decode_record(signed.body)
    if any(heartbeat.at > now_ms + DRIFT_MS_MAX for heartbeat in record.beats):
        raise ValueError(
            "a heartbeat is in the future: the clock of one of the two devices is wrong"
        )
    return record


def decode_record(body: bytes) -> HeartbeatRecord:
    """Decode a record's body, or raise ValueError if it breaks the invariants."""
    record = decode_json(body, HeartbeatRecord)  # msgspec.DecodeError is a ValueError
    names = [heartbeat.name for heartbeat in record.beats]
    if any(previous >= following for previous, following in pairwise(names)):
        raise ValueError("the heartbeats are not sorted by unique names")
    if not all(name.isprintable() for name in names):
        raise ValueError("a name is not printable")
    if any(heartbeat.counter > record.counter for heartbeat in record.beats):
        raise ValueError("a heartbeat is newer than its record")
    if any(heartbeat.since > heartbeat.at for heartbeat in record.beats):
        raise ValueError("a heartbeat's `since` is later than its own time")
    return record


def encode_record_file(signed: SignedHeartbeats) -> bytes:
    """Encode a record for git as two lines of JSON: the body, then the key and signature."""
    signature_line = _SignatureLine(signed.key.hex(), signed.signature.hex())
    return signed.body + b"\n" + encode_canonical(signature_line) + b"\n"


def parse_record_file(data: bytes, space: str, replica: str) -> SignedHeartbeats:
    """Parse a record file without verifying it, or raise ValueError if it is malformed."""
    if len(data) > FILE_BYTES_MAX:
        raise ValueError(f"the file has {len(data)} bytes; the limit is {FILE_BYTES_MAX}")
    body, _, rest = data.partition(b"\n")
    signature_line = decode_json(rest, _SignatureLine)
    if not (is_hex(signature_line.key, 64) and is_hex(signature_line.signature, 128)):
        raise ValueError("the key or the signature is malformed")
    return SignedHeartbeats(
        space=space,
        replica=replica,
        body=body,
        key=bytes.fromhex(signature_line.key),
        signature=bytes.fromhex(signature_line.signature),
    )
