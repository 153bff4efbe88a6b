"""The accepted entries themselves, reread from storage and verified again.

The view contains only what the folds have derived from them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from waggle.core.log.format.chain import Head, Link
from waggle.core.log.format.entry import Entry
from waggle.core.log.storage.reader import LogEnds, LogReader
from waggle.core.log.view import trust
from waggle.core.log.view.folds import Decoders
from waggle.core.log.view.trust import (
    TrustDecisions,
    TrustLimits,
    compute_trust_limits,
    count_accepted_entries,
    resolve_fork,
)
from waggle.core.log.view.view import View


class AcceptedEntries:
    """Reads the accepted entries of a space's logs, using the trust decisions in the view."""

    def __init__(
        self,
        reader: LogReader,
        view: View,
        now_ms: Callable[[], int],
        decoders: Decoders,
    ) -> None:
        self._reader = reader
        self._view = view
        self._now_ms = now_ms
        self._decoders = decoders

    def get_trust_limits(self, decisions: TrustDecisions, replica: str) -> TrustLimits:
        """Return the limits on how much of a replica's log may be accepted."""
        policy = self._view.policy
        journal = self._reader.journal
        former_end = 0
        if policy.listed and replica not in policy.trusted:
            former_end = journal.read_former_ends(self._view.tables.space).get(replica, 0)
        return compute_trust_limits(policy, decisions, replica, journal.replica, former_end)

    def read_history_batches(
        self, replica: str, ends: LogEnds, limits: TrustLimits, after: Head
    ) -> Iterable[list[Link]]:
        """Return batches of the chosen history that follow position `after`."""
        if len(ends) > 1:
            histories = self._reader.read_histories(replica)
            chosen, _ = resolve_fork(histories, limits.admits)
            rest = chosen[after.seq :]
        elif limits.admits:
            stored_batches = self._reader.read_batches(replica, ends[0][0], after)
            rest = [link for links in stored_batches for link in links]
        else:
            return self._reader.read_batches(replica, ends[0][0], after)
        if not rest:
            return []
        return [rest]

    def iter_batches_after(self, replica: str, head: Head) -> Iterator[list[Link]]:
        """Yield batches of the accepted entries that follow `head`."""
        ends = self._reader.get_log_ends()[replica]
        wall_ms = self._now_ms()
        limits = self.get_trust_limits(trust.load_decisions(self._view.db, replica), replica)
        for links in self.read_history_batches(replica, ends, limits, head):
            accepted_count = count_accepted_entries(links, limits, wall_ms)
            if accepted_count:
                yield links[:accepted_count]
            if accepted_count < len(links):
                return

    def iter_links(self, replica: str) -> Iterator[Link]:
        """Yield all accepted entries of a log, oldest first."""
        for links in self.iter_batches_after(replica, self._reader.get_initial_head(replica)):
            yield from links

    def read_latest(self, replica: str, limit: int) -> list[Link]:
        """Return the last `limit` accepted entries, reading only the segments that contain them."""
        admitted = self._view.get_accepted_heads().get(replica)
        if admitted is None:
            return []
        head = self._reader.find_segment_boundary(replica, admitted.seq - limit)
        links = [link for batch in self.iter_batches_after(replica, head) for link in batch]
        return links[-limit:]

    def get_id_at(self, replica: str, seq: int) -> str | None:
        """Return the id of the accepted entry at `seq`, reading as few segments as possible."""
        head = self._reader.find_segment_boundary(replica, seq)
        if head.seq == seq:
            return head.id
        for links in self.iter_batches_after(replica, head):
            if links[-1].seq >= seq:
                return links[seq - links[0].seq].id
        return None

    def read_new_entries(self, seen: dict[str, Head]) -> list[Entry]:
        """Return the entries accepted since `seen`, in order for each log, and advance `seen`.

        Entries that no fold could handle, such as those of unknown kinds, are omitted.
        """
        entries: list[Entry] = []
        for replica, head in self._view.get_accepted_heads().items():
            seen_head = seen.get(replica, self._reader.get_initial_head(replica))
            if head.seq > seen_head.seq:
                links = [
                    link for batch in self.iter_batches_after(replica, seen_head) for link in batch
                ]
                entries += self._decode_entries(replica, links[: head.seq - seen_head.seq])
            seen[replica] = head
        return entries

    def _decode_entries(self, replica: str, links: Sequence[Link]) -> list[Entry]:
        entries = []
        skipped = self._view.get_skip_reasons_by_seq(replica)
        for link in links:
            if link.seq in skipped:
                continue
            envelope = link.envelope
            body = self._decoders[envelope.kind](link.line)
            entries.append(
                Entry(
                    id=envelope.was or link.id,
                    replica=replica,
                    seq=link.seq,
                    at=envelope.at,
                    by=envelope.by,
                    key=envelope.key,
                    body=body,
                )
            )
        return entries
