"""Validate consecutive log lines and decide which prefix of a log may be folded.

Validation comes before folding. An invalid line becomes a `Refusal` with a reason that is shown to
the user, and never raises inside a fold. Everything after it is refused too, because later ids
depend on it.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable, Sequence

import msgspec
from msgspec import Struct

from waggle.base.utils.clock import is_in_future
from waggle.base.utils.ids import compute_genesis_hash, compute_next_hash
from waggle.core.log.format.entry import Envelope, decode_envelope

NESTING_MAX = 32
"""The maximum nesting of arrays and objects.

A parser's own limit depends on its caller's stack depth, so receivers could disagree about a line
near that limit.
"""
_OPEN_BRACKET = ord("[")
"""Searching bytes for an integer is many times faster than searching for a bytes object."""
_JSON_STRING = re.compile(rb'"(?:[^"\\]|\\.)*"')


class Head(Struct, frozen=True):
    """The end of a log or of a prefix of it, which the next line must follow."""

    seq: int
    id: str
    at: int


class Link(Struct, frozen=True, gc=False):
    """A validated line with its position and id in the log."""

    seq: int
    id: str
    line: bytes
    envelope: Envelope


class Refusal(Struct, frozen=True):
    """The reason why a line or segment was rejected, and its position."""

    seq: int
    reason: str


def describe_refusal(refusal: Refusal) -> str:
    """Return sentences about `refusal`, for a line that already names the log and the entry."""
    return (
        "waggle cannot accept this log from this entry on, because it fails verification: "
        f"{refusal.reason}. That part of the log is damaged, incomplete or forged."
    )


def make_initial_head(space: str, replica: str) -> Head:
    return Head(0, compute_genesis_hash(space, replica), 0)


def parse_lines_until_invalid(
    head: Head, lines: Iterable[bytes]
) -> tuple[list[Link], Refusal | None]:
    """Return the valid lines that follow `head`, and the refusal that ended them, if any."""
    links: list[Link] = []
    seq, timestamp, entry_id = head.seq, head.at, head.id
    for line in lines:
        try:
            parsed_envelope = _decode_checked_envelope(line)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            return links, Refusal(seq + 1, f"it is not a valid entry: {error}")
        if parsed_envelope.at <= timestamp:
            return links, Refusal(seq + 1, "its timestamp is not later than the previous entry's")
        seq += 1
        timestamp = parsed_envelope.at
        entry_id = compute_next_hash(entry_id, line)
        links.append(Link(seq, entry_id, line, parsed_envelope))
    return links, None


def _decode_checked_envelope(line: bytes) -> Envelope:
    """Decode a line's envelope, or raise msgspec.DecodeError or UnicodeDecodeError.

    msgspec skips unknown fields without validating their strings, and uses the last of duplicate
    keys. This function checks what every reader relies on: valid UTF-8, limited nesting, and a
    single timestamp in the first position.
    """
    if not line.isascii():
        line.decode()
    bracket_count = line.count(b"{")
    if _OPEN_BRACKET in line:
        bracket_count += line.count(b"[")
    # Counting is cheap, and a line with few brackets cannot be nested deeply.
    if bracket_count > NESTING_MAX and _measure_nesting_depth(line) > NESTING_MAX:
        raise msgspec.ValidationError(f"it is nested more than {NESTING_MAX} levels deep")
    parsed_envelope = decode_envelope(line)
    if not (line.startswith(b'{"at":%d,' % parsed_envelope.at) and line.endswith(b"}")):
        raise msgspec.ValidationError(
            "it is not canonical: the timestamp must come first and appear once"
        )
    return parsed_envelope


def _measure_nesting_depth(line: bytes) -> int:
    depth = 0
    deepest = 0
    for byte in _JSON_STRING.sub(b"", line):
        if byte in b"[{":
            depth += 1
            deepest = max(deepest, depth)
        elif byte in b"]}":
            depth -= 1
    return deepest


def count_links_before_future(links: Sequence[Link], wall_ms: int) -> int:
    """Return the number of leading entries that are not in the future at `wall_ms`."""
    # Timestamps increase along a log, so bisection finds the first one in the future.
    return bisect_left(links, x=True, key=lambda link: is_in_future(link.envelope.at, wall_ms))


def count_ids_before_fork(chains: Sequence[Sequence[str]]) -> int:
    """Return the number of leading ids on which all chains of one writer agree where they overlap.

    Two chains that differ at a seq prove equivocation, regardless of their segment boundaries, and
    the log is then admitted up to the previous entry. A chain that is merely shorter proves
    nothing.
    """
    shared = max(map(len, chains), default=0)
    for seq in range(shared):
        if len({chain[seq] for chain in chains if seq < len(chain)}) > 1:
            return seq
    return shared
