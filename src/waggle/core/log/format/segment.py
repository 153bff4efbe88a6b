"""Log segments: a contiguous range of a log's entries, stored as one signed git commit.

The first parent is the previous segment, if there is one. The other parents are the commits of code
candidates, so that git transfers and retains them. The tree contains `entries.jsonl`, with only
this segment's lines, and `content/` if candidates have attached files.

The commit message states what is signed: the space, replica, seq range and chain hash. A segment's
bytes depend only on the log and the journaled plan, so committing again after a crash produces the
same commit id.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from msgspec import Struct

from waggle.base.utils.clock import SEGMENT_BYTES_MAX, SEGMENT_ENTRIES_MAX
from waggle.base.utils.ids import is_entry_id, is_replica_id
from waggle.core.log.format.chain import Head, Link, Refusal, parse_lines_until_invalid

ENTRIES_FILE = "entries.jsonl"
CONTENT_DIR = "content"
COMMIT_TREE_FIELD = slice(5, 45)
"""The id of the tree in a raw commit, which starts with `tree <id>`."""
_STATEMENT_FIELDS = ["space", "replica", "first", "last", "hash"]
_SUMMARY_KINDS_MAX = 6
_SEQ_DIGITS_MAX = 15


class SegmentStatement(Struct, frozen=True, kw_only=True):
    """What a segment's signature asserts: the replica's log in `space` has `hash` at `last`."""

    space: str
    replica: str
    first: int
    last: int
    hash: str


def format_segment_message(statement: SegmentStatement, kinds: Sequence[str]) -> str:
    """Return the commit message: a summary line followed by the statement.

    `kinds` lists the kind of each entry in the segment.
    """
    counts = sorted(Counter(kinds).items())[:_SUMMARY_KINDS_MAX]
    summary = ", ".join(f"{count} {kind}" for kind, count in counts)
    fields = "\n".join(f"{name}: {getattr(statement, name)}" for name in _STATEMENT_FIELDS)
    return f"waggle {statement.first}-{statement.last}: {summary}\n\n{fields}\n"


def parse_segment_message(text: str) -> SegmentStatement:
    """Parse the statement in a commit message, or raise ValueError."""
    _, _, rest = text.partition("\n\n")
    rows = [row.partition(": ") for row in rest.splitlines()]
    if [row[0] for row in rows] != _STATEMENT_FIELDS:
        raise ValueError("the commit is not a log segment")
    space, replica, first, last, chain_hash = [row[2] for row in rows]
    if not (_is_seq(first) and _is_seq(last)):
        raise ValueError("the commit's sequence numbers are invalid")
    if not (is_replica_id(replica) and is_entry_id(chain_hash)):
        raise ValueError("the commit's device id or hash is malformed")
    return SegmentStatement(
        space=space, replica=replica, first=int(first), last=int(last), hash=chain_hash
    )


def _is_seq(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= _SEQ_DIGITS_MAX


def format_commit_identity(replica: str, at_seconds: int) -> bytes:
    """Return the author and committer of a segment, which is anonymous and in UTC."""
    return f"waggle {replica[:12]} <{replica}@waggle.invalid> {at_seconds} +0000".encode()


def add_commit_signature(unsigned: bytes, signature: str) -> bytes:
    """Insert an armored signature into a raw commit as its `gpgsig` header."""
    header, _, text = unsigned.partition(b"\n\n")
    folded = signature.strip().replace("\n", "\n ").encode()
    return header + b"\ngpgsig " + folded + b"\n\n" + text


def split_entry_lines(blob: bytes) -> list[bytes]:
    """Split an `entries.jsonl` into lines. Raise ValueError if it is truncated or too large."""
    if len(blob) > SEGMENT_BYTES_MAX:
        raise ValueError(f"the commit has {len(blob)} bytes; the limit is {SEGMENT_BYTES_MAX}")
    if not blob.endswith(b"\n"):
        raise ValueError("the commit's entries are truncated")
    return blob[:-1].split(b"\n")


def validate_segment(
    head: Head, statement: SegmentStatement, lines: Sequence[bytes]
) -> list[Link] | Refusal:
    """Return the segment's entries as links that follow `head`, or a refusal if it is invalid."""
    if statement.first != head.seq + 1:
        return Refusal(
            statement.first,
            f"the previous commit ends at entry {head.seq}, but this one starts at entry "
            f"{statement.first}",
        )
    if not 0 < len(lines) <= SEGMENT_ENTRIES_MAX:
        return Refusal(
            statement.first, f"the commit is empty or has more than {SEGMENT_ENTRIES_MAX} entries"
        )
    if statement.last - statement.first + 1 != len(lines):
        return Refusal(
            statement.first, "the commit has a different number of entries than it states"
        )
    links, refusal = parse_lines_until_invalid(head, lines)
    if refusal is not None:
        return refusal
    if links[-1].id != statement.hash:
        return Refusal(statement.last, "the commit's entries do not match the hash that it states")
    return links
