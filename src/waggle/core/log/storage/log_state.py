"""The combined state of one log: its verified segments in git and its lines in the live buffer.

Both answer the same questions: which id does the log have at a given seq, and what proves it?
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from itertools import accumulate

from waggle.base.git.subprocess_git import MissingObjectError
from waggle.base.utils.ids import compute_genesis_hash, compute_next_hash
from waggle.core.log.format.chain import Head
from waggle.core.log.format.segment import ENTRIES_FILE, split_entry_lines
from waggle.core.log.format.signed_lines import SignedHead
from waggle.core.log.journal.journal import Tip
from waggle.core.log.storage import live_buffer
from waggle.core.log.storage.fork_proofs import ForkProof, ForkSide
from waggle.core.log.storage.live_buffer import LineRange
from waggle.core.log.storage.segments import InvalidSegmentError, SegmentReader
from waggle.core.log.storage.tips import LogKey

LOOKBACK_SEGMENTS = 64
"""How many segments are searched for a head that a peer sends, possibly repeatedly."""
UNLIMITED_LOOKBACK = 2**62
"""Searches the whole log, for one-time comparisons that this store itself needs."""


class ForkDetectedError(Exception):
    """A log has two histories. `proof` holds the evidence."""

    def __init__(self, proof: ForkProof) -> None:
        super().__init__(f"its writer signed two histories that differ at seq {proof.seq}")
        self.proof = proof


def raise_if_forked(seq: int, first_side: ForkSide, second_side: ForkSide) -> None:
    """Raise ForkDetectedError if the two sides have different ids at `seq`."""
    if first_side.id != second_side.id:
        raise ForkDetectedError(ForkProof(seq=seq, sides=(first_side, second_side)))


class LogState:
    """The known state of one log, within a transaction on the live buffer."""

    def __init__(
        self,
        db: sqlite3.Connection,
        logs: SegmentReader,
        log: LogKey,
        tip: Tip | None,
        line_range: LineRange | None = None,
    ) -> None:
        self.log = log
        self.tip = tip
        self.is_new = line_range is None
        """Whether the live buffer has nothing for this log yet."""
        if tip:
            _, seq, entry_id = tip
            timestamp = None  # `get_head` reads it from the segment
        else:
            seq = 0
            entry_id = compute_genesis_hash(*log)
            timestamp = 0
        self.line_range = line_range or LineRange(
            base=seq, seq=seq, id=entry_id, at=timestamp, key=b"", size=0
        )
        self._db = db
        self._logs = logs

    def get_head(self) -> Head:
        """Return the head of everything known, which the next line must follow."""
        timestamp = self.line_range.at
        if timestamp is None and self.tip:
            timestamp = self._logs.get_last_timestamp(self.tip[0])
        return Head(self.line_range.seq, self.line_range.id, timestamp or 0)

    def get_id_at(self, seq: int) -> str | None:
        """Return the log's id at a known `seq`, or None if finding it would take too long.

        Raise DamagedFileError if the entry should be in the live buffer but is missing.
        """
        if seq == self.line_range.seq:
            return self.line_range.id
        if seq > self.line_range.base:
            return live_buffer.get_buffered_id(self._db, self.log[1], seq)
        if seq == 0:
            return compute_genesis_hash(*self.log)
        segment = self.find_segment(seq)
        if segment is None:
            return None
        _, entry_id = segment
        return entry_id

    def find_segment(
        self, seq: int, segments_max: int = LOOKBACK_SEGMENTS
    ) -> tuple[str, str] | None:
        """Return the segment that contains `seq` and the entry's id, or None if git lacks it."""
        if self.tip is None or not 0 < seq <= self.tip[1]:
            return None
        return find_segment_at_seq(self._logs, self.log, self.tip, seq, segments_max)

    def raise_if_id_conflicts(self, seq: int, claimed: ForkSide) -> None:
        """Raise ForkDetectedError if the `claimed` id at `seq` contradicts the known one.

        Do nothing if the id at `seq` is unknown.
        """
        entry_id = self.get_id_at(seq)
        if entry_id is None or entry_id == claimed.id:
            return
        if seq > self.line_range.base:
            side = self._build_fork_side_from_buffer(seq)
        else:
            side = self._build_fork_side_from_segment(seq)
        if side is not None:
            raise_if_forked(seq, side, claimed)

    def list_pending_heads(self, first: int, last: int) -> list[tuple[int, ForkSide]]:
        """Return the stored signed heads with a seq from `first` to `last`, in order."""
        rows = live_buffer.query_pending_heads(self._db, self.log[1], first, last)
        return [
            (seq, ForkSide(id=entry_id, head=self._make_signed_head(seq, entry_id, signature)))
            for seq, entry_id, signature in rows
        ]

    def _make_signed_head(self, seq: int, entry_id: str, signature: bytes) -> SignedHead:
        """Rebuild a previously accepted signed head of this log."""
        return SignedHead(
            space=self.log[0], replica=self.log[1], seq=seq, hash=entry_id, key=self.line_range.key,
            signature=signature,
        )  # fmt: skip

    def _build_fork_side_from_buffer(self, seq: int) -> ForkSide | None:
        """Return the buffered id at `seq` as a fork side, with the lines up to the next head."""
        first_id = ""
        lines = []
        rows = live_buffer.iter_buffered_lines(self._db, self.log[1], seq)
        for line_seq, entry_id, line, signature in rows:
            if line_seq == seq:
                first_id = entry_id
            else:
                lines.append(line)
            if signature is not None:
                head = self._make_signed_head(line_seq, entry_id, signature)
                return ForkSide(id=first_id, head=head, lines=tuple(lines))
        return None

    def _build_fork_side_from_segment(self, seq: int) -> ForkSide | None:
        segment = self.find_segment(seq)
        if segment is None:
            return None
        oid, entry_id = segment
        return ForkSide(id=entry_id, frame=oid)


def compute_chain_ids(previous_id: str, lines: Sequence[bytes]) -> list[str]:
    """Return the chain hash at each of `lines`, starting after `previous_id`."""
    return list(accumulate(lines, compute_next_hash, initial=previous_id))[1:]


def find_segment_at_seq(
    logs: SegmentReader, log: LogKey, tip: Tip, seq: int, segments_max: int = LOOKBACK_SEGMENTS
) -> tuple[str, str] | None:
    """Return the segment of a verified chain that contains `seq`, and the entry's id.

    Return None if it is more than `segments_max` segments back or its objects are missing.
    """
    oid, last_seq, entry_id = tip
    if seq == last_seq:
        return oid, entry_id
    containing: tuple[str, int] | None = None
    previous_id = compute_genesis_hash(*log)
    try:
        for depth, (commit_id, statement) in enumerate(logs.walk_backward(oid)):
            if depth >= segments_max:
                return None
            if statement.last == seq:
                return commit_id, statement.hash
            if statement.last < seq:
                previous_id = statement.hash
                break
            if statement.first <= seq:
                containing = commit_id, statement.first
        if containing is None:
            return None
        commit_id, first_seq = containing
        lines = split_entry_lines(logs.objects.read_file(commit_id, ENTRIES_FILE))
        entry_ids = compute_chain_ids(previous_id, lines[: seq - first_seq + 1])
        return commit_id, entry_ids[-1]
    except InvalidSegmentError, MissingObjectError, ValueError:
        # The repository has lost verified objects, which `waggle verify` reports in detail.
        return None
