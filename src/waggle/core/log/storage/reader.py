"""Read the verified entries of every local log from the journal, segments and the live buffer."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING

from waggle.base.errors import DamagedError, WaggleError
from waggle.core.log.format import chain
from waggle.core.log.format.chain import Head, Link, Refusal
from waggle.core.log.journal.journal import Journal

if TYPE_CHECKING:
    from waggle.base.git.repo import Repo
    from waggle.core.log.storage.live_buffer import LiveBuffer
    from waggle.core.log.storage.rewritten import MatchedSegment
    from waggle.core.log.storage.segments import SegmentReader

READ_BATCH_ENTRIES = 4096
"""The number of entries read in one batch."""

LogEnds = Sequence[tuple[str | None, int]]
"""The known ends of one log, each as (newest segment or None if there is none, last seq)."""


class HistoryChangedError(Exception):
    """Entries that were already folded are no longer valid, so the view must be rebuilt."""


class DamagedLineError(DamagedError):
    """One of this replica's journal entries is corrupt. Committing the journal repairs it."""

    def __init__(self, refusal: Refusal) -> None:
        super().__init__(
            "damaged",
            f"waggle cannot read this device's log, because entry {refusal.seq} is corrupt in its "
            f"database (the journal): {refusal.reason}",
            "Run `waggle seal`. It restores the entry from git or, if git does not have it, "
            "continues without it.",
        )


class LogReader:
    """Reads the logs of one space."""

    def __init__(
        self, space: str, journal: Journal, live_buffer: LiveBuffer, get_objects: Callable[[], Repo]
    ) -> None:
        self.space = space
        self.journal = journal
        self.live_buffer = live_buffer
        self._get_objects = get_objects

    def get_initial_head(self, replica: str) -> Head:
        """Return the head of a log before its first entry."""
        return chain.make_initial_head(self.space, replica)

    def get_log_ends(self) -> dict[str, LogEnds]:
        """Return the ends of every local log, by replica. More than one end means a fork."""
        self.journal.reload_replica()  # another process may have created a new replica
        # Read the buffer first: lines that are trimmed from it are in git by then.
        buffered = self.live_buffer.get_heads()
        ends: dict[str, list[tuple[str | None, int]]] = {
            replica: [(oid, seq) for oid, seq, _ in tips]
            for replica, tips in self.journal.get_all_tips(self.space).items()
        }
        own_replica = self.journal.replica
        own_seq, _, _ = self.journal.get_head(self.space)
        if own_seq:
            own_ends = ends.setdefault(own_replica, [(None, 0)])
            if len(own_ends) == 1:
                oid, _ = own_ends[0]
                ends[own_replica] = [(oid, own_seq)]
        for replica, head in buffered.items():
            if replica == own_replica:
                ends.setdefault(replica, [])
                continue
            replica_ends = ends.setdefault(replica, [(None, 0)])
            if len(replica_ends) == 1:
                oid, seq = replica_ends[0]
                ends[replica] = [(oid, max(seq, head.seq))]
        return dict(ends)

    def read_histories(self, replica: str) -> list[list[Link]]:
        """Return each complete history of a log. There is more than one only after a fork."""
        ends = self.get_log_ends().get(replica, ())
        if len(ends) > 1:
            logs = self._create_segment_reader()
            oids = [oid for oid, _ in ends if oid is not None]
            return [
                [link for _, link in logs.iter_valid_links(oid, self.space, replica)]
                for oid in oids
            ]
        if not ends:
            return [[]]
        batches = self.read_batches(replica, ends[0][0], self.get_initial_head(replica))
        return [[link for links in batches for link in links]]

    def has_entry(self, replica: str, ends: LogEnds, head: Head) -> bool:
        """Return whether an entry that was already folded is still in its log.

        Buffered lines may be dropped, and git may deliver a different history instead. Entries
        inside segments and this replica's own entries are checked when the following entries are
        read.
        """
        if not head.seq or len(ends) > 1 or replica == self.journal.replica:
            return True
        # Read the buffer first: lines that are trimmed from it are in git by then.
        buffered = self.live_buffer.has_entry(replica, head)
        _, committed_seq, entry_id = self._get_tip(replica)
        if head.seq > committed_seq:
            return buffered
        return head.seq < committed_seq or head.id == entry_id

    def read_batches(self, replica: str, oid: str | None, after: Head) -> Iterator[list[Link]]:
        """Yield batches of the entries that follow `after` in an unforked log.

        This replica's log is read from the journal, and from segments for trimmed entries. Other
        logs are read from the segments up to `oid` and then from the live buffer. Raise `damaged`
        if the log fails verification, and HistoryChangedError if it no longer contains `after`.
        """
        if replica == self.journal.replica:
            yield from self._read_own_log(replica, after)
            return
        head = after
        if oid and after.seq < self._get_tip(replica)[1]:
            for links in self._iter_segment_links(replica, oid, after):
                yield links
                head = get_head_after(links)
        while links := self.live_buffer.read_links(replica, head, READ_BATCH_ENTRIES):
            yield links
            if len(links) < READ_BATCH_ENTRIES:
                return  # a short batch is the last one
            head = get_head_after(links)
        # Lines that git has delivered since the caller checked are no longer in the live buffer.
        tips = self.journal.get_tips(self.space, replica)
        if len(tips) == 1 and tips[0][0] != oid and tips[0][1] > head.seq:
            yield from self.read_batches(replica, tips[0][0], head)

    def _read_own_log(self, replica: str, after: Head) -> Iterator[list[Link]]:
        """Yield batches of the entries that follow `after` in this replica's log.

        If another process commits and trims the journal meanwhile, the gap is read from the new
        segments.
        """
        head = after
        while True:
            rows = self.journal.read_entries(self.space, head.seq, READ_BATCH_ENTRIES)
            if rows and rows[0][0] == head.seq + 1:
                links, refusal = chain.parse_lines_until_invalid(head, [row[2] for row in rows])
                if refusal is not None:
                    raise DamagedLineError(refusal)
                last_seq, last_id, _ = rows[-1]
                if links[-1].id != last_id:
                    raise DamagedLineError(Refusal(last_seq, "its hash does not match"))
                yield links
                head = get_head_after(links)
                continue
            tip, committed_seq, _ = self._get_tip(replica)
            if tip is None or committed_seq <= head.seq:
                if rows:
                    raise _make_damaged_error(
                        replica, Refusal(head.seq + 1, "it is missing from the journal")
                    )
                return
            for links in self._iter_segment_links(replica, tip, head, folded=head == after):
                yield links
                head = get_head_after(links)

    def _iter_segment_links(
        self, replica: str, oid: str, after: Head, *, folded: bool = True
    ) -> Iterator[list[Link]]:
        """Yield the entries in segments that follow `after`, which was read earlier if `folded`."""
        if copy := self._read_filtered_copy(replica, oid):
            links = [link for segment in copy for link in segment.links]
            if after.seq and after.id not in {link.id for link in links}:
                raise HistoryChangedError(replica)
            if unread := links[after.seq :]:
                yield unread
            return
        head = after
        for part in self._create_segment_reader().walk_forward(oid, self.space, replica, after):
            if isinstance(part, Refusal):
                if folded and after.seq and head == after:
                    # No segment contains the folded entry, so this store was rolled back.
                    raise HistoryChangedError(replica)
                raise _make_damaged_error(replica, part)
            _, links = part
            yield links
            head = get_head_after(links)

    def _read_filtered_copy(self, replica: str, oid: str) -> list[MatchedSegment]:
        """Return the intact copy that a history filter has left if it pruned the tip `oid`."""
        if self._get_objects().is_object_readable(oid):
            return []
        from waggle.core.log.storage.rewritten import read_local_copy

        _, seq, entry_id = self._get_tip(replica)
        return read_local_copy(
            self._create_segment_reader(), (self.space, replica), (oid, seq, entry_id)
        )

    def _find_readable_tip(self, replica: str, oid: str) -> str:
        copy = self._read_filtered_copy(replica, oid)
        if not copy:
            return oid
        return copy[-1].oid

    def _create_segment_reader(self) -> SegmentReader:
        """Return a segment reader. It is imported lazily, as most reads need only the journal."""
        from waggle.core.log.storage.segments import SegmentReader

        return SegmentReader(self._get_objects())

    def _get_tip(self, replica: str) -> tuple[str | None, int, str]:
        """Return the newest segment of a log, its last seq and the id at that seq."""
        tips = self.journal.get_tips(self.space, replica)
        return max(tips, key=lambda tip: tip[1], default=(None, 0, ""))

    def find_written_line(self, seq: int, entry_id: str) -> bytes | None:
        """Return the line that this store wrote for an entry, normally reading only one segment.

        If the store has since switched to a new replica, search all logs for the entry or its
        re-appended copy.
        """
        own_replica = self.journal.replica
        rows = self.journal.read_entries(self.space, seq - 1, 1)
        if rows and rows[0][:2] == (seq, entry_id):
            return rows[0][2]
        boundary = self.find_segment_boundary(own_replica, seq - 1)
        nearby = islice(self.read_batches(own_replica, None, boundary), 1)
        all_logs = (
            self.read_batches(name, ends[0][0], self.get_initial_head(name))
            for name, ends in self.get_log_ends().items()
        )
        for links in itertools.chain(nearby, *all_logs):
            for link in links:
                if entry_id in {link.id, link.envelope.was}:
                    return link.line
        return None

    def find_entry_files_revision(self, replica: str, timestamp: int) -> str | None:
        """Return the `COMMIT:PATH` of an entry's files, or None if its segment is not here yet."""
        tip, _, _ = self._get_tip(replica)
        if tip is None:
            return None
        readable_tip = self._find_readable_tip(replica, tip)
        return self._create_segment_reader().find_entry_files_revision(readable_tip, timestamp)

    def find_segment_boundary(self, replica: str, last_seq: int) -> Head:
        """Return the head at the latest segment end at or before `last_seq`, or the initial head.

        The entries that follow are verified against the hash that the segment states.
        """
        ends = self.get_log_ends().get(replica, ())
        if len(ends) != 1:
            return self.get_initial_head(replica)
        oid, _ = ends[0]
        if oid is None:
            return self.get_initial_head(replica)
        readable_tip = self._find_readable_tip(replica, oid)
        for _, statement in self._create_segment_reader().walk_backward(readable_tip):
            if statement.last <= last_seq:
                return Head(statement.last, statement.hash, 0)
        return self.get_initial_head(replica)


def get_head_after(links: Sequence[Link]) -> Head:
    last = links[-1]
    return Head(last.seq, last.id, last.envelope.at)


def _make_damaged_error(replica: str, refusal: Refusal) -> WaggleError:
    from waggle.base.git.subprocess_git import MissingObjectError
    from waggle.core.log.storage.segments import MissingObjectRefusal

    if isinstance(refusal, MissingObjectRefusal):
        return MissingObjectError(refusal.name)
    return WaggleError(
        "damaged",
        f"waggle cannot read the log of device {replica[:12]}, because it is damaged at entry "
        f"{refusal.seq}: {refusal.reason}",
        "Nothing was changed. Run `waggle verify` to see what is damaged, and `waggle doctor` "
        "for advice on repairing it.",
    )
