"""Session tokens: encoded version vectors that provide read-your-writes and monotonic reads.

See Terry, Demers, Petersen, Spreitzer, Theimer and Welch, "Session Guarantees for Weakly Consistent
Replicated Data", PDIS 1994, section 4. A session keeps a vector of what it has written and read,
and a server answers once its own vector dominates that. Here the vector is passed as a token: a
write returns one, a read can return one, and a read that is given one waits until the view has
caught up. Within one store both guarantees always hold, because every read updates the view first.

For each log, a token contains a seq and a prefix of the id at that seq. An id covers all earlier
entries, so a log that was forked or rewritten from a backup is never mistaken for the original.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from contextlib import suppress

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import REPLICA_CHARS

TOKEN_PREFIX = "w1."  # noqa: S105 - a format marker, not a secret
ID_PREFIX_CHARS = 8
LOGS_MAX = 10_000
"""The maximum number of logs in one token."""
_REPLICA_BYTES = REPLICA_CHARS // 2
_SEQ_BYTES = 6
_ID_PREFIX_BYTES = ID_PREFIX_CHARS // 2
_ROW_BYTES = _REPLICA_BYTES + _SEQ_BYTES + _ID_PREFIX_BYTES


def encode_token(vector: Mapping[str, tuple[int, str]]) -> str:
    """Encode a vector, which maps each replica to a seq and the id at that seq, as a token.

    Only the first ID_PREFIX_CHARS digits of each id are used. Equal vectors give equal tokens.
    """
    rows = [
        bytes.fromhex(replica)
        + seq.to_bytes(_SEQ_BYTES, "big")
        + bytes.fromhex(entry_id[:ID_PREFIX_CHARS])
        for replica, (seq, entry_id) in sorted(vector.items())
        if seq
    ]
    return TOKEN_PREFIX + base64.urlsafe_b64encode(b"".join(rows)).decode().rstrip("=")


def decode_token(token: str) -> dict[str, tuple[int, str]]:
    """Decode a token into its vector, or raise `invalid`."""
    vector: dict[str, tuple[int, str]] = {}
    with suppress(ValueError):  # reported below
        data = base64.urlsafe_b64decode(token.removeprefix(TOKEN_PREFIX) + "==")
        for offset in range(0, len(data), _ROW_BYTES):
            row = data[offset : offset + _ROW_BYTES]
            seq = int.from_bytes(row[_REPLICA_BYTES:-_ID_PREFIX_BYTES], "big")
            vector[row[:_REPLICA_BYTES].hex()] = (seq, row[-_ID_PREFIX_BYTES:].hex())
    # A vector has only one token, so this detects every kind of damage to the format.
    if len(vector) > LOGS_MAX or encode_token(vector) != token:
        raise WaggleError(
            "invalid",
            f"{token[:40]!r} is not a valid session token",
            "Pass the complete token, as printed by a write with --json or a read with --token.",
        )
    return vector
