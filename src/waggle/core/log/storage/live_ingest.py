"""Verify and store the log lines that other replicas send live, in order and within limits.

A message is accepted if its lines, appended to the known part of their log, produce the chain hash
that the writer signed. It then agrees with everything known, regardless of the overlapping lines.
Any other validly signed message indicates a gap or a fork. Lines that do not produce the signed
hash prove nothing, because a relay can attach other lines to the writer's head. In that case the
head is stored, and the log must later pass through it.

Only the sync daemon ingests, and only one runs at a time (journal/wakeup.py). All other processes
just read (live_buffer.py).
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.log.format.chain import Link, parse_lines_until_invalid
from waggle.core.log.format.signed_lines import (
    SignedHead,
    SignedLines,
    check_message_limits,
    verify_signed_head,
)
from waggle.core.log.journal.journal import Journal, Tip
from waggle.core.log.storage import fork_proofs
from waggle.core.log.storage.fork_proofs import ForkSide
from waggle.core.log.storage.live_buffer import LineRange, LiveBufferWriter
from waggle.core.log.storage.log_state import (
    UNLIMITED_LOOKBACK,
    ForkDetectedError,
    LogState,
    compute_chain_ids,
    find_segment_at_seq,
    raise_if_forked,
)
from waggle.core.log.storage.segments import SegmentReader
from waggle.core.log.storage.tips import LogKey

BUFFERED_LINES_MAX = 65_536
"""The most lines of one log that are buffered ahead of git. Further lines arrive through git."""
BUFFERED_BYTES_MAX = 32 * 1024 * 1024
"""The same limit in bytes, counting LINE_OVERHEAD_BYTES for each line."""
LINE_OVERHEAD_BYTES = 256
"""The disk space that a line needs in addition to its content."""


class MessageOutcome(Struct, frozen=True, kw_only=True):
    """The outcome of ingesting a message.

    - `appended`: its new lines were stored.
    - `duplicate`: it contains nothing new.
    - `gap`: earlier lines are missing.
    - `full`: its log has reached the buffer limit and must wait for git.
    - `refused`: it is not what its writer signed, or it breaks the log's rules.
    - `forked`: its log is proven to have two histories (fork_proofs.py) and is ignored from now on.
    - `copied`: it is signed with this store's key but was written elsewhere, so a new identity must
      be created before the next append.
    """

    status: Literal["appended", "duplicate", "gap", "full", "refused", "forked", "copied"]
    count: int = 0
    """The number of lines appended."""
    request_after: int | None = None
    """If set, the lines after this seq should be requested."""
    reason: str = ""


class LiveIngester(LiveBufferWriter):
    """Lets the sync daemon add messages to the live buffer of one space. Not thread-safe."""

    def __init__(self, store_dir: str, space: str, journal: Journal, logs: SegmentReader) -> None:
        """Open the live buffer, recreating it if missing or corrupt. May raise `environment`."""
        super().__init__(store_dir, space, journal)
        self._logs = logs
        self._forked_replicas = set(fork_proofs.get_fork_seqs_by_replica(journal, space))
        for replica in self._forked_replicas & self.get_heads().keys():
            # A crash happened between saving the proof and discarding the lines.
            self.discard_log(replica)

    def ingest_message(self, message: SignedLines) -> MessageOutcome:
        """Verify and store a message from any source, and return the outcome.

        Raise `environment` if the disk is full or failing, and `busy` if another process has locked
        the buffer or, when a proof must be saved, the journal.
        """
        head = message.head
        try:
            check_message_limits(message)
        except ValueError as error:
            return _make_refused_outcome(str(error))
        if head.space != self.space:
            return _make_refused_outcome("it belongs to another space")
        self.journal.reload_replica()
        if head.replica == self.journal.replica:
            return self._accept_echo_or_detect_copy(head)
        log = (head.space, head.replica)
        tips = self.journal.get_tips(*log)
        if len(tips) > 1 or head.replica in self._forked_replicas:
            return MessageOutcome(
                status="forked", reason="its writer has already signed two histories"
            )
        tip = tips[0] if tips else None
        try:
            return self.run_transaction(lambda db: self._ingest_remote_lines(db, message, log, tip))
        except ForkDetectedError as fork_error:
            return self._record_fork(log, fork_error)

    def drop_lines_already_in_git(self, replica: str) -> MessageOutcome | None:
        """Drop the buffered lines of a log that git now has. Return None if the two agree.

        Call this after the tips have moved. Errors are the same as for `ingest_message`.
        """
        log = (self.space, replica)
        tips = self.journal.get_tips(*log)
        if len(tips) > 1:
            self.discard_log(replica)
            return MessageOutcome(status="forked", reason="git has two histories of it")
        tip = tips[0] if tips else None
        try:
            self.run_transaction(lambda db: self._load_log_state(db, log, tip))
        except ForkDetectedError as fork_error:
            return self._record_fork(log, fork_error)
        return None

    def discard_log(self, replica: str) -> None:
        """Drop all buffered lines of a log. Errors are the same as for `ingest_message`."""
        self.run_transaction(lambda db: self.delete_log(db, replica))

    # --- handling a message ----------------------------------------------------------------------

    def _accept_echo_or_detect_copy(self, head: SignedHead) -> MessageOutcome:
        """Accept an echo of this store's own entry, or detect another store using its key."""
        entry_id = self.journal.get_id_at(self.space, head.seq)
        if entry_id is None and head.seq <= self.journal.get_head(self.space)[0]:
            log = (self.space, head.replica)
            tips = self.journal.get_tips(*log)
            segment = None
            if tips:
                segment = find_segment_at_seq(self._logs, log, tips[0], head.seq)
            if segment is None:
                # It is too old to look up, so it proves nothing.
                return MessageOutcome(status="duplicate")
            _, entry_id = segment
        if entry_id == head.hash:
            return MessageOutcome(status="duplicate")
        try:
            verify_signed_head(head)
        except ValueError as error:
            return _make_refused_outcome(str(error))
        return MessageOutcome(
            status="copied", reason=f"another store wrote entry {head.seq} with this device's key"
        )

    def _ingest_remote_lines(
        self, db: sqlite3.Connection, message: SignedLines, log: LogKey, tip: Tip | None
    ) -> MessageOutcome:
        head = message.head
        state = self._load_log_state(db, log, tip)
        base = state.line_range.base
        end = state.line_range.seq
        if base <= head.seq <= end and state.get_id_at(head.seq) == head.hash:
            return MessageOutcome(status="duplicate")
        try:
            verify_signed_head(head)
        except ValueError as error:
            return _make_refused_outcome(str(error))
        side = ForkSide(id=head.hash, head=head)
        if head.seq <= end:
            state.raise_if_id_conflicts(head.seq, side)
            return MessageOutcome(status="duplicate")
        pending_heads = state.list_pending_heads(end + 1, head.seq)
        if pending_heads and pending_heads[-1][0] == head.seq:
            raise_if_forked(head.seq, pending_heads[-1][1], side)
        if message.first > end + 1:
            self.save_pending_head(db, state, head)
            return MessageOutcome(status="gap", request_after=end)
        return self._extend_log(db, state, message, pending_heads)

    def _extend_log(
        self,
        db: sqlite3.Connection,
        state: LogState,
        message: SignedLines,
        pending_heads: Sequence[tuple[int, ForkSide]],
    ) -> MessageOutcome:
        """Ingest a message that overlaps or adjoins the known log and extends beyond it.

        `pending_heads` are the stored heads of the log up to the end of the message.
        """
        line_range = state.line_range
        head = message.head
        new_lines = message.lines[line_range.seq + 1 - message.first :]
        links, refusal = parse_lines_until_invalid(state.get_head(), new_lines)
        if refusal is None and links[-1].id == head.hash:
            for seq, pending_side in pending_heads:
                count = seq - line_range.seq
                later_lines = tuple(link.line for link in links[count:])
                side = ForkSide(id=links[count - 1].id, head=head, lines=later_lines)
                raise_if_forked(seq, pending_side, side)
            return self._append_links(db, state, head, links)
        _raise_if_lines_diverge(state, message)
        if refusal is not None and compute_chain_ids(line_range.id, new_lines)[-1] == head.hash:
            return _make_refused_outcome(f"entry {refusal.seq}: {refusal.reason}")
        self.save_pending_head(db, state, head)
        reason = "its lines do not match the chain hash that its writer signed"
        return MessageOutcome(status="refused", request_after=line_range.base, reason=reason)

    def _append_links(
        self, db: sqlite3.Connection, state: LogState, head: SignedHead, links: Sequence[Link]
    ) -> MessageOutcome:
        line_range = state.line_range
        size = line_range.size + sum(len(link.line) + LINE_OVERHEAD_BYTES for link in links)
        if head.seq - line_range.base > BUFFERED_LINES_MAX or size > BUFFERED_BYTES_MAX:
            return MessageOutcome(
                status="full", reason="its log is at the buffer limit until git catches up"
            )
        self.evict_to_fit(db, state, size - line_range.size)
        self.insert_lines(db, head, links)
        timestamp = links[-1].envelope.at
        self.save_range(
            db, state, LineRange(line_range.base, head.seq, head.hash, timestamp, head.key, size)
        )
        return MessageOutcome(status="appended", count=len(links))

    # --- reconciling with git --------------------------------------------------------------------

    def _load_log_state(self, db: sqlite3.Connection, log: LogKey, tip: Tip | None) -> LogState:
        """Return the state of a log, ensuring that the buffered lines start where git ends."""
        line_range = self.get_range(db, log[1])
        state = LogState(db, self._logs, log, tip, line_range)
        seq = tip[1] if tip else 0
        if line_range is None or line_range.base == seq:
            return state
        if line_range.base < seq:
            self._raise_if_forked_from_git(state, seq)
            return self._advance_buffer_start(db, state, seq)
        # The journal's tip has moved backward, so the journal was restored from a backup.
        self.delete_log(db, log[1])
        return LogState(db, self._logs, log, tip)

    def _raise_if_forked_from_git(self, state: LogState, seq: int) -> None:
        """Raise ForkDetectedError if the buffer contradicts git at or before `seq`."""
        shared_seq = min(seq, state.line_range.seq)
        segment = state.find_segment(shared_seq, UNLIMITED_LOOKBACK)
        if segment is not None:
            state.raise_if_id_conflicts(shared_seq, ForkSide(id=segment[1], frame=segment[0]))
        for head_seq, pending_side in state.list_pending_heads(0, seq):
            segment = state.find_segment(head_seq, UNLIMITED_LOOKBACK)
            if segment is not None:
                raise_if_forked(head_seq, pending_side, ForkSide(id=segment[1], frame=segment[0]))

    def _advance_buffer_start(self, db: sqlite3.Connection, state: LogState, seq: int) -> LogState:
        """Move the start of the buffered range to `seq`, where git now ends."""
        line_range = state.line_range
        log = state.log
        count, size, head_count = self.trim_through(db, log[1], seq)
        empty_state = LogState(db, self._logs, log, state.tip)
        if line_range.seq > seq:
            remaining = replace(line_range, base=seq, size=size + LINE_OVERHEAD_BYTES * count)
        elif head_count:
            remaining = replace(empty_state.line_range, key=line_range.key)
        else:
            self.delete_log(db, log[1])
            return empty_state
        self.save_range(db, state, remaining)
        return LogState(db, self._logs, log, state.tip, remaining)

    def _record_fork(self, log: LogKey, fork_error: ForkDetectedError) -> MessageOutcome:
        """Save the fork proof and stop accepting live lines for that log."""
        try:
            fork_proofs.verify_proof(log, fork_error.proof)
        except ValueError:
            # The buffer is corrupt in a way that SQLite missed. Do not blame an honest writer for
            # it.
            self.discard_log(log[1])
            return _make_refused_outcome(
                "the buffered lines of its log were corrupt and have been discarded"
            )
        fork_proofs.save_proof(self.journal, log, fork_error.proof)
        self._forked_replicas = set(fork_proofs.get_fork_seqs_by_replica(self.journal, self.space))
        self.discard_log(log[1])
        return MessageOutcome(status="forked", reason=str(fork_error))


def _raise_if_lines_diverge(state: LogState, message: SignedLines) -> None:
    """Raise ForkDetectedError if a message's lines are signed but diverge from the known log.

    The lines are authentic if they produce the signed hash from their starting point.
    """
    end = state.line_range.seq
    if message.first > end:
        return
    previous_id = state.get_id_at(message.first - 1)
    if previous_id is None:
        return
    message_ids = compute_chain_ids(previous_id, message.lines)
    if message_ids[-1] == message.head.hash:
        lines = message.lines[end + 1 - message.first :]
        side = ForkSide(id=message_ids[end - message.first], head=message.head, lines=lines)
        state.raise_if_id_conflicts(end, side)


def _make_refused_outcome(reason: str) -> MessageOutcome:
    return MessageOutcome(status="refused", reason=reason)
