"""Signed heads and their lines: what is accepted, and what an attacker can do to them."""

from __future__ import annotations

import base64
from pathlib import Path

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.support.gossip.signed_lines import KEY, REPLICA, compute_entry_ids, sign_test_lines

from waggle.base.utils.clock import (
    ENTRY_BYTES_MAX,
    SEGMENT_BYTES_MAX,
    SEGMENT_ENTRIES_MAX,
)
from waggle.base.utils.ids import derive_replica_id
from waggle.core.log.format.chain import make_initial_head, parse_lines_until_invalid
from waggle.core.log.format.signed_lines import (
    SEQ_MAX,
    SignedHead,
    SignedLines,
    Signer,
    build_head_payload,
    check_message_limits,
    sign_head,
    verify_signed_head,
)
from waggle.core.log.format.sshsig import sign_message, verify_and_get_public_key

OTHER = Ed25519PrivateKey.from_private_bytes(bytes(range(1, 33)))
GOLDEN = Path(__file__).parent / "golden"
ORDER = 2**252 + 27742317777372353535851937790883648493
"""The order of Ed25519's group (RFC 8032, section 5.1)."""


@pytest.mark.parametrize(
    ("name", "written"),
    [
        ("statement", build_head_payload("main", REPLICA, 3, compute_entry_ids()[-1])),
        ("signature", sign_test_lines().head.signature),
        ("said", msgspec.msgpack.encode(sign_test_lines())),
    ],
)
def test_encoding_matches_version_1(name: str, written: bytes) -> None:
    assert written.hex() + "\n" == (GOLDEN / name).read_text()


def verify_signed_lines(message: SignedLines) -> None:
    """Check a message as its receiver does."""
    check_message_limits(message)
    verify_signed_head(message.head)


def test_lines_signed_by_version_1_verify() -> None:
    golden = bytes.fromhex((GOLDEN / "said").read_text())
    read = msgspec.msgpack.decode(golden, type=SignedLines)
    verify_signed_lines(read)
    links, _ = parse_lines_until_invalid(make_initial_head("main", REPLICA), read.lines)
    assert links[-1].id == read.head.hash == compute_entry_ids()[-1]


def test_lines_may_start_anywhere_and_the_head_verifies_alone() -> None:
    run = sign_test_lines(first=2)
    verify_signed_lines(run)
    decoded = msgspec.msgpack.decode(msgspec.msgpack.encode(run.head), type=SignedHead)
    verify_signed_head(decoded)
    assert (decoded.seq, len(run.lines)) == (3, 2)


CHANGES: dict[str, dict[str, object]] = {
    "space": {"space": "other"},
    "space that is none": {"space": "a/b"},
    "seq": {"seq": 4},
    "seq 0": {"seq": 0},
    "seq too large": {"seq": SEQ_MAX + 1},
    "hash": {"hash": "ab" * 32},
    "hash in capitals": {"hash": "AB" * 32},
    "replica": {"replica": "ab" * 16},
    "key": {"key": OTHER.public_key().public_bytes_raw()},
    "key and its replica": {
        "key": OTHER.public_key().public_bytes_raw(),
        "replica": derive_replica_id(OTHER.public_key().public_bytes_raw()),
    },
    "signature": {"signature": bytes(64)},
    "signature cut short": {"signature": sign_test_lines().head.signature[:-1]},
    "key that is no point": {"key": b"\xff" * 32, "replica": derive_replica_id(b"\xff" * 32)},
}


@pytest.mark.parametrize("change", CHANGES)
def test_head_with_any_changed_field_is_rejected(change: str) -> None:
    head = msgspec.structs.replace(sign_test_lines().head, **CHANGES[change])
    with pytest.raises(ValueError, match=r"key|signature|space|form"):
        verify_signed_head(head)


def test_signature_is_not_malleable() -> None:
    head = sign_test_lines().head
    point, scalar = head.signature[:32], int.from_bytes(head.signature[32:], "little")
    malleated = point + (scalar + ORDER).to_bytes(32, "little")
    with pytest.raises(ValueError, match="does not match"):
        verify_signed_head(msgspec.structs.replace(head, signature=malleated))


def test_head_and_ssh_signatures_are_not_interchangeable() -> None:
    head = sign_test_lines().head
    signed = build_head_payload("main", REPLICA, head.seq, head.hash)
    armoured = sign_message(KEY, signed)
    begin, end = "-----BEGIN SSH SIGNATURE-----\n", "\n-----END SSH SIGNATURE-----"
    blob = base64.b64decode(armoured.removeprefix(begin).removesuffix(end))
    with pytest.raises(ValueError, match="does not match"):
        verify_signed_head(msgspec.structs.replace(head, signature=blob[-64:]))
    text = base64.b64encode(blob[:-64] + head.signature).decode()
    rows = "\n".join(text[i : i + 70] for i in range(0, len(text), 70))
    with pytest.raises(ValueError, match="does not match"):
        verify_and_get_public_key(f"{begin}{rows}{end}", signed)


def test_statements_of_different_heads_differ() -> None:
    replica = "0" * 32
    first = build_head_payload("a", replica, 1, "0" * 64)
    second = build_head_payload("a0", replica, 1, "0" * 64)
    assert len({first, second, build_head_payload("a", replica, 256, "0" * 64)}) == 3


@pytest.mark.parametrize(
    ("first", "lines", "reason"),
    [
        (1, (), "has 0 lines"),
        (1, (b"{}",) * (SEGMENT_ENTRIES_MAX + 1), "lines; a message must have"),
        (1, (b"x" * (ENTRY_BYTES_MAX + 1),), "a line of more than"),
        (1, (b"x" * ENTRY_BYTES_MAX,) * (SEGMENT_BYTES_MAX // ENTRY_BYTES_MAX), "bytes; the limit"),
        (2, (b"{}",), "different number"),
    ],
)
def test_lines_beyond_a_limit_are_rejected(
    first: int, lines: tuple[bytes, ...], reason: str
) -> None:
    seq = 1 if first == 2 else max(len(lines), 1)
    head = sign_head(Signer(KEY), "main", seq, "ab" * 32)
    with pytest.raises(ValueError, match=reason):
        verify_signed_lines(SignedLines(head=head, first=first, lines=lines))
