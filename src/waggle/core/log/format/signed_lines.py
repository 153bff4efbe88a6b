"""Log lines that are sent ahead of their segment, signed by their writer.

A segment is signed only when it is committed, and live delivery cannot wait for that. A batch of
lines therefore carries a signed head, which asserts that a replica's log in a space has a given
chain hash at a given seq. The hash covers all earlier lines, so one signature authenticates the
whole batch, wherever it starts. A signed head is useful even without its lines: two heads with the
same seq and different hashes prove a fork. RFC 6962, sections 3.5 and 5.3, uses tree heads in the
same way.

The signed bytes start with their own domain prefix. Segments and rulings are signed in the SSH
format, which starts with `SSHSIG` (format/sshsig.py), so no signature is valid for another purpose.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta, Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import ENTRY_BYTES_MAX, SEGMENT_BYTES_MAX, SEGMENT_ENTRIES_MAX
from waggle.base.utils.ids import derive_replica_id, is_entry_id, is_replica_id, validate_space_name
from waggle.core.log.format.entry import Id

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

SEQ_MAX = 10**15 - 1
"""The largest seq that a segment's commit message can state."""
_SIGNATURE_DOMAIN = b"waggle/1 signed head\0"

ReplicaId = Annotated[str, Meta(pattern=r"^[0-9a-f]{32}\Z")]
Seq = Annotated[int, Meta(ge=1, le=SEQ_MAX)]
PublicKey = Annotated[bytes, Meta(min_length=32, max_length=32)]
Signature = Annotated[bytes, Meta(min_length=64, max_length=64)]


class SignedHead(Struct, frozen=True, kw_only=True, array_like=True):
    """A writer's signed assertion that its log in `space` has the chain hash `hash` at `seq`.

    The field order is part of the wire format. Later versions may add fields at the end. Invariant
    after `verify_signed_head`: `replica` is derived from `key`.
    """

    space: str
    replica: ReplicaId
    seq: Seq
    hash: Id
    key: PublicKey
    """A raw Ed25519 public key."""
    signature: Signature
    """A raw Ed25519 signature."""


class SignedLines(Struct, frozen=True, kw_only=True, array_like=True):
    """Consecutive lines of one log, from the seq `first` up to the signed head.

    After `check_message_limits`, there are `head.seq - first + 1` lines, and at least one.
    Only a reader who has the log up to `first` can check that they produce `head.hash`, using
    `waggle.core.log.format.chain.parse_lines_until_invalid`.
    """

    head: SignedHead
    first: Seq
    lines: tuple[bytes, ...]
    """The lines, without newlines."""


def build_signature_prefix(domain: bytes, space: str, replica: str) -> bytes:
    """Return the unambiguous prefix of the bytes that a replica signs for a space.

    `domain` identifies the kind of signature. Raise ValueError if a name is malformed.
    """
    try:
        validate_space_name(space)
    except WaggleError as error:
        raise ValueError(error.message) from error
    if not is_replica_id(replica):
        raise ValueError("the device id is malformed")
    # This is unambiguous because a space name has no NUL and a replica id has a fixed length.
    return domain + space.encode() + b"\0" + bytes.fromhex(replica)


def verify_replica_signature(replica: str, key: bytes, signature: bytes, payload: bytes) -> None:
    """Raise ValueError with the reason unless `replica` signed `payload`."""
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

    if derive_replica_id(key) != replica:
        raise ValueError("the key does not belong to the device")
    try:
        # OpenSSL rejects malleated signatures (S not below the group order, RFC 8032 section
        # 5.1.7). They would be harmless anyway, because no id is derived from a signature.
        Ed25519PublicKey.from_public_bytes(key).verify(signature, payload)
    except InvalidSignature as error:
        raise ValueError("the signature does not match the message") from error


def build_head_payload(space: str, replica: str, seq: int, chain_hash: str) -> bytes:
    """Return the bytes that a head's signature covers. Raise ValueError for malformed input."""
    prefix = build_signature_prefix(_SIGNATURE_DOMAIN, space, replica)
    if not (is_entry_id(chain_hash) and 0 < seq <= SEQ_MAX):
        raise ValueError("the hash or seq is malformed")
    return prefix + seq.to_bytes(8, "big") + bytes.fromhex(chain_hash)


class Signer:
    """The private key of one replica, with the public key and replica id derived from it."""

    def __init__(self, key: Ed25519PrivateKey) -> None:
        self.key = key
        # Computed once, because it takes half as long as signing.
        self.public_key = key.public_key().public_bytes_raw()
        self.replica = derive_replica_id(self.public_key)


def sign_head(signer: Signer, space: str, seq: int, chain_hash: str) -> SignedHead:
    """Sign the head of the signer's log in `space`. Raise ValueError for malformed input."""
    return SignedHead(
        space=space,
        replica=signer.replica,
        seq=seq,
        hash=chain_hash,
        key=signer.public_key,
        signature=signer.key.sign(build_head_payload(space, signer.replica, seq, chain_hash)),
    )


def sign_lines(
    signer: Signer, space: str, first: int, lines: Sequence[bytes], chain_hash: str
) -> SignedLines:
    """Return `lines`, which start at the seq `first`, under a signed head for `chain_hash`."""
    head = sign_head(signer, space, first + len(lines) - 1, chain_hash)
    return SignedLines(head=head, first=first, lines=tuple(lines))


def verify_signed_head(head: SignedHead) -> None:
    """Raise ValueError with the reason unless `head` is signed by the replica that it names."""
    payload = build_head_payload(head.space, head.replica, head.seq, head.hash)
    verify_replica_signature(head.replica, head.key, head.signature, payload)


def check_message_limits(message: SignedLines) -> None:
    """Raise ValueError with the reason unless `message` is within the size limits."""
    count = len(message.lines)
    if not 0 < count <= SEGMENT_ENTRIES_MAX:
        raise ValueError(f"has {count} lines; a message must have 1 to {SEGMENT_ENTRIES_MAX}")
    if message.head.seq - message.first + 1 != count:
        raise ValueError("has a different number of lines than it states")
    if max(map(len, message.lines)) > ENTRY_BYTES_MAX:
        raise ValueError(f"has a line of more than {ENTRY_BYTES_MAX} bytes")
    size = sum(map(len, message.lines)) + count
    if size > SEGMENT_BYTES_MAX:
        raise ValueError(f"has {size} bytes; the limit is {SEGMENT_BYTES_MAX}")
