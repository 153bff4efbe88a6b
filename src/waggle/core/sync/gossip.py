"""The gossip protocol between sync daemons: new log lines, log segments and log heads.

It takes messages and returns messages and requests, without any network I/O or threads. Loss,
duplication and reordering only cause delay: the next message or hello reveals a gap, which is then
filled by a request to a daemon that has more, or by git.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Literal

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.pack import compute_object_id
from waggle.base.git.repo import parse_plain_tree
from waggle.base.git.subprocess_git import SEGMENT_OBJECT_BYTES_MAX, MissingObjectError
from waggle.base.utils.clock import SEGMENT_ENTRIES_MAX
from waggle.base.utils.sqlite import hold_lock
from waggle.core.log.format.segment import format_commit_identity
from waggle.core.log.format.signed_lines import SignedLines, Signer, sign_lines
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.log.storage.live_ingest import LiveIngester
from waggle.core.log.storage.segments import (
    SegmentReader,
    parse_commit_parents,
    verify_segment_commit,
)
from waggle.core.log.storage.tips import advance_tip
from waggle.core.sync import wire
from waggle.core.sync.wire import Hello, LogPosition, LogRequest, SegmentMessage, WireError

if TYPE_CHECKING:
    from waggle.base.git.libgit2 import Objects
    from waggle.core.log.space import LocalSpace


LINES_BYTES_MAX = 256 * 1024
"""The size of the lines in one message, in bytes. More are split across messages."""
RESPONSE_SEGMENTS_MAX = 256
"""The number of segments that one response covers. A daemon that lacks more must use git."""

DAEMONS_MAX = 1024
"""The number of daemons whose heads are tracked. Anyone can use any number of names."""


class AddressedRequest(Struct, frozen=True):
    """A request for missing entries, and the daemon that claims to have them."""

    node: str
    request: LogRequest


class Gossip:
    """This daemon's side of the gossip in one space. Use it from the space's thread."""

    def __init__(self, space: LocalSpace) -> None:
        self.space = space
        self.counters: Counter[str] = Counter()
        """The number of messages with each outcome."""
        self.acknowledged: dict[str, dict[str, int]] = {}
        """How much of this replica's log each daemon claims to have, as a sequence number."""
        self._last_published = (space.replica, space.journal.get_head(space.name)[0])
        self.listener = LiveIngester(
            space.store_dir, space.name, space.journal, SegmentReader(space.objects)
        )

    # --- publishing -------------------------------------------------------------------------------

    def collect_new_messages(self) -> Iterator[bytes]:
        """Yield the entries journaled since the last call, as signed messages."""
        replica, after = self._last_published
        if replica != self.space.replica:
            after = 0  # a new identity has started its own log
        unpublished = self.space.journal.read_entries(self.space.name, after, 1)
        if not unpublished:
            return
        # Other processes may have committed and trimmed some. Receivers request what is skipped.
        after = unpublished[0][0] - 1
        while signed_lines := self._sign_own_lines(after, SEGMENT_ENTRIES_MAX):
            message = wire.encode_message(signed_lines)
            after = signed_lines.head.seq
            self._last_published = (self.space.replica, after)
            yield message

    def _sign_own_lines(self, after: int, limit: int) -> SignedLines | None:
        """Return this replica's lines after `after` that are still in the journal, signed."""
        size = 0
        rows: list[tuple[int, str, bytes]] = []
        for row in self.space.journal.read_entries(self.space.name, after, limit):
            size += len(row[2])
            if rows and size > LINES_BYTES_MAX:
                break
            rows.append(row)
        if not rows or rows[0][0] != after + 1:
            return None
        lines = [line for _, _, line in rows]
        signer = Signer(self.space.owner.get_private_key())
        return sign_lines(signer, self.space.name, after + 1, lines, rows[-1][1])

    def build_hello_messages(self) -> list[bytes]:
        """Return messages that announce the head of every log on this device."""
        positions = [
            LogPosition(replica, seq, entry[: wire.HELLO_ID_CHARS])
            for replica, (seq, entry) in sorted(self.get_log_heads().items())
        ]
        offsets = range(0, max(1, len(positions)), wire.HELLO_LOGS_MAX)
        return [
            wire.encode_message(
                Hello(
                    space=self.space.name,
                    replica=self.space.replica,
                    held=tuple(positions[start : start + wire.HELLO_LOGS_MAX]),
                )
            )
            for start in offsets
        ]

    def get_log_heads(self) -> dict[str, tuple[int, str]]:
        """Return each log's head as (seq, id), whether journaled, committed or received live."""
        space = self.space
        heads: dict[str, tuple[int, str]] = {
            replica: (tips[0][1], tips[0][2])
            for replica, tips in space.journal.get_all_tips(space.name).items()
            if len(tips) == 1
        }
        for replica, head in self.listener.get_heads().items():
            if head.seq > heads.get(replica, (0, ""))[0]:
                heads[replica] = (head.seq, head.id)
        seq, entry, _ = space.journal.get_head(space.name)
        if seq:
            heads[space.journal.replica] = (seq, entry)
        return heads

    # --- receiving --------------------------------------------------------------------------------

    def receive_message(self, node: str, data: bytes) -> list[AddressedRequest]:
        """Process a message from a daemon and return the requests that it leads to.

        No input raises. A malformed or unverifiable message is only counted.
        """
        try:
            message = wire.decode_message(data)
        except WireError:
            self.counters["no message"] += 1
            return []
        if isinstance(message, SignedLines):
            return self._receive_lines(node, message)
        if isinstance(message, SegmentMessage):
            return self._receive_segment(node, message)
        if isinstance(message, Hello) and message.space == self.space.name:
            return self._receive_hello(node, message)
        self.counters["not for us"] += 1
        return []

    def _receive_lines(self, node: str, message: SignedLines) -> list[AddressedRequest]:
        outcome = self.listener.ingest_message(message)
        self.counters[f"said: {outcome.status}"] += 1
        if outcome.request_after is None:
            return []
        return [self.build_request(node, message.head.replica, outcome.request_after)]

    def _receive_segment(self, node: str, message: SegmentMessage) -> list[AddressedRequest]:
        if message.space != self.space.name:
            self.counters["not for us"] += 1
            return []
        outcome = ingest_segment(self.space, message)
        self.counters[f"frame: {outcome}"] += 1
        if outcome != "gap":
            return []
        _, verified_seq = self._get_verified_tip_and_seq(message.replica)
        return [self.build_request(node, message.replica, verified_seq)]

    def trim_live_buffer(self) -> None:
        """Drop the lines that git has delivered, after comparing them with its segments."""
        for replica in self.listener.get_heads():
            if outcome := self.listener.drop_lines_already_in_git(replica):
                self.counters[f"trimmed: {outcome.status}"] += 1

    def close(self) -> None:
        """Close the live buffer. The space stays open."""
        self.listener.close()

    def _receive_hello(self, node: str, message: Hello) -> list[AddressedRequest]:
        local_heads = self.get_log_heads()
        self._record_acknowledgement(node, message)
        requests = []
        for position in message.held:
            seq, entry = local_heads.get(position.replica, (0, ""))
            if position.replica == self.space.journal.replica:
                continue
            if position.seq > seq:
                requests.append(self.build_request(node, position.replica, seq))
            elif position.seq == seq and not entry.startswith(position.id):
                # The log has forked. Request the other daemon's signed line as proof.
                requests.append(self.build_request(node, position.replica, seq - 1))
        return requests

    def _record_acknowledgement(self, node: str, message: Hello) -> None:
        """Record how much of our log a daemon claims to have, evicting the oldest record."""
        own = self.space.journal.replica
        seqs = [position.seq for position in message.held if position.replica == own]
        if not seqs:
            return
        self.acknowledged.pop(node, None)
        self.acknowledged[node] = {own: seqs[-1]}
        if len(self.acknowledged) > DAEMONS_MAX:
            del self.acknowledged[next(iter(self.acknowledged))]

    def build_request(self, node: str, replica: str, after: int) -> AddressedRequest:
        """Return a request to `node` for the entries of `replica` that follow `after`."""
        request = LogRequest(
            space=self.space.name, replica=replica, after=after, limit=SEGMENT_ENTRIES_MAX
        )
        return AddressedRequest(node, request)

    def _get_verified_tip_and_seq(self, replica: str) -> tuple[str | None, int]:
        """Return a log's newest verified segment and its last seq, or (None, 0) if forked."""
        tips = self.space.journal.get_tips(self.space.name, replica)
        if len(tips) != 1:
            return None, 0
        oid, seq, _ = tips[0]
        return oid, seq

    # --- responding -------------------------------------------------------------------------------

    def build_response(self, data: bytes) -> list[bytes]:
        """Return the messages that this device has for a request: segments, then lines."""
        try:
            request = wire.decode_message(data)
        except WireError:
            self.counters["no message"] += 1
            return []
        if not isinstance(request, LogRequest) or request.space != self.space.name:
            self.counters["not for us"] += 1
            return []
        oid, committed_seq = self._get_verified_tip_and_seq(request.replica)
        is_own = request.replica == self.space.journal.replica
        messages = []
        after = request.after
        signed_lines = None
        if is_own:
            signed_lines = self._sign_own_lines(after, request.limit)
        if signed_lines is None and oid is not None and after < committed_seq:
            messages = encode_segments(
                self.space, request.replica, self._list_segments_after(oid, after)
            )
            after = committed_seq
        if signed_lines is None and is_own:
            signed_lines = self._sign_own_lines(after, request.limit)
        elif signed_lines is None:
            signed_lines = self.listener.get_signed_lines(request.replica, after, request.limit)
        if signed_lines is not None:
            messages.append(wire.encode_message(signed_lines))
        return wire.take_messages_within_size(messages)

    def _list_segments_after(self, oid: str, after: int) -> list[str]:
        """Return the segments that follow `after`, oldest first, or none if too many do."""
        segments: list[str] = []
        for commit, statement in SegmentReader(self.space.objects).walk_backward(oid):
            if statement.last <= after:
                break
            segments.append(commit)
            if len(segments) > RESPONSE_SEGMENTS_MAX:
                return []
        return segments[::-1]


IngestOutcome = Literal["new", "old", "gap", "partial", "refused"]
ObjectKind = Literal["tree", "blob"]
_COMMIT_HEADER = re.compile(
    rb"tree [0-9a-f]{40}(?:\nparent [0-9a-f]{40})*"
    rb"\nauthor (.+> (0|[1-9][0-9]{0,11}) \+0000)\ncommitter (.+)"
    rb"\ngpgsig -----BEGIN SSH SIGNATURE-----(?:\n [!-~][ -~]*)+"
)
"""The header of a segment's commit, as git's fsck requires it (fsck.c, fsck_commit)."""


def encode_segments(space: LocalSpace, replica: str, oids: Sequence[str]) -> list[bytes]:
    """Return a log's segments as messages, stopping at the first that does not fit in one."""
    messages: list[bytes] = []
    for oid in oids:
        try:
            commit = space.objects.read_bytes(oid, SEGMENT_OBJECT_BYTES_MAX)
            trees, blobs = _collect_tree_objects(space.objects, commit[5:45].decode())
            segment = SegmentMessage(
                space=space.name, replica=replica, commit=commit, trees=trees, blobs=blobs
            )
            messages.append(wire.encode_message(segment))
        except MissingObjectError, WaggleError, ValueError:
            # Git delivers this segment and the later ones. Its entries may be valid while the rest
            # of it is too large or is not a plain tree.
            break
    return messages


def _collect_tree_objects(
    objects: Objects, tree: str
) -> tuple[tuple[bytes, ...], tuple[bytes, ...]]:
    """Return the bytes of a tree and of all trees and blobs under it."""
    trees = []
    blobs = []
    pending_trees = [tree]
    while pending_trees:
        data = objects.read_bytes(pending_trees.pop(), SEGMENT_OBJECT_BYTES_MAX)
        trees.append(data)
        for is_tree, oid in parse_plain_tree(data):
            if is_tree:
                pending_trees.append(oid)
            else:
                blobs.append(objects.read_bytes(oid, wire.MESSAGE_BYTES_MAX))
    return tuple(trees), tuple(blobs)


def ingest_segment(space: LocalSpace, segment: SegmentMessage) -> IngestOutcome:
    """Write a segment that arrived live, verify it like any other, and adopt it.

    It is accepted only if it is complete: its tree is included and all its parent commits are
    already here. Otherwise its ref could not be pushed and git would report the repository as
    corrupt. `partial` means that it has attached commits that only git delivers, and `gap` that an
    earlier segment is missing.
    """
    if segment.replica == space.journal.replica:
        return "old"
    try:
        statement = verify_segment_commit(segment.commit, space.name, segment.replica)
        _validate_commit_format(segment)
        objects = _resolve_segment_objects(segment)
    except ValueError:
        return "refused"  # the caller counts it; the sender could be anyone
    with hold_lock(space.store_dir, "seal"):
        tips = space.journal.get_tips(space.name, segment.replica)
        oid = None
        seq = 0
        if tips:
            oid, seq, _ = tips[0]
        if statement.last <= seq:
            return "old"
        parents = parse_commit_parents(segment.commit)
        if statement.first != seq + 1 or (oid is not None and parents[:1] != [oid]):
            return "gap"
        try:
            are_commits = all(map(space.objects.is_commit, parents))
        except MissingObjectError:
            return "partial"
        return _adopt_segment(space, segment, objects, oid) if are_commits else "refused"


def _adopt_segment(
    space: LocalSpace,
    segment: SegmentMessage,
    objects: Sequence[tuple[ObjectKind, bytes]],
    previous_tip: str | None,
) -> IngestOutcome:
    """Write a segment's objects, and move its log's tip and ref from `previous_tip` to it."""
    for kind, data in objects:
        space.objects.write_object(kind, data)
    oid = space.objects.write_commit(segment.commit)
    space.objects.fsync_objects()
    update = advance_tip(
        space.journal, SegmentReader(space.objects), (space.name, segment.replica), oid
    )
    if update.status != "moved":
        return "refused"
    name = format_log_ref(space.name, segment.replica)
    space.objects.refs.compare_and_swap_all([(name, oid, previous_tip)])
    return "new"


def _validate_commit_format(segment: SegmentMessage) -> None:
    """Raise `ValueError` unless a segment's commit has waggle's format, which passes git fsck.

    A host that checks incoming objects would otherwise refuse the whole push that contains it.
    """
    header, _, text = segment.commit.partition(b"\n\n")
    match = _COMMIT_HEADER.fullmatch(header)
    has_expected_identity = (
        match and format_commit_identity(segment.replica, int(match[2])) == match[1] == match[3]
    )
    if not has_expected_identity or b"\0" in text:
        raise ValueError("the commit is not in waggle's format")


def _resolve_segment_objects(segment: SegmentMessage) -> list[tuple[ObjectKind, bytes]]:
    """Return the objects under a segment's commit, blobs first. Raise if one is missing.

    The error is `ValueError`. Other objects in the message are ignored, so nothing unreferenced is
    written.
    """
    trees = {compute_object_id("tree", data): data for data in segment.trees}
    blobs = {compute_object_id("blob", data): data for data in segment.blobs}
    objects: list[tuple[ObjectKind, bytes]] = []
    seen_blobs: set[str] = set()
    pending_trees = [segment.commit[5:45].decode()]
    while pending_trees:
        tree = trees.pop(pending_trees.pop(), None)
        if tree is None or len(tree) > SEGMENT_OBJECT_BYTES_MAX:
            raise ValueError("a tree is missing, duplicated or too large")
        objects.append(("tree", tree))
        for is_tree, oid in parse_plain_tree(tree):
            if is_tree:
                pending_trees.append(oid)
            elif oid in blobs:
                objects.append(("blob", blobs.pop(oid)))
                seen_blobs.add(oid)
            elif oid not in seen_blobs:
                raise ValueError("a file is missing")
    return objects[::-1]
