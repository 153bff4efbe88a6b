"""Handle a log that was rewritten, for example by `git filter-repo` after a leak.

Such tools recreate every commit, which drops the signatures, so nothing verifies any more. The
segments can still be identified by their commit messages and compared with the local ones:

- If only signatures and ids differ, the log was rewritten incidentally and is restored.
- If an attached commit was rewritten, it is assumed to have been removed on purpose. The chain hash
  does not cover those commits, so the owner signs the same entries again without them. That is not
  a fork, and the device keeps its id. No other device pushes the old chain in the meantime.
- If a tree differs or a segment is missing, the remote log is left as it is so that every device
  notices. Its owner continues as a new replica and appends the unchanged entries again.

A filter that runs in this clone may prune the signed segments too. The entries are then read from
the unsigned copy, but only if they lead to the chain hash that this store has verified before.
That hash does not cover attachments, so they come only from this clone's refs, never a remote's.

A deleted ref gives no hint of the reason, so that log is restored in full.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Literal

from msgspec import Struct

from waggle.base.git.repo import parse_tree
from waggle.base.git.subprocess_git import MissingObjectError
from waggle.base.utils.clock import SEGMENT_BYTES_MAX
from waggle.core.log.format.chain import Head, Link, Refusal, make_initial_head
from waggle.core.log.format.segment import (
    COMMIT_TREE_FIELD,
    CONTENT_DIR,
    ENTRIES_FILE,
    SegmentStatement,
    split_entry_lines,
    validate_segment,
)
from waggle.core.log.journal.identity import Identity
from waggle.core.log.journal.journal import PendingLine, Tip
from waggle.core.log.storage.archive import ArchiveReader
from waggle.core.log.storage.commit import format_log_ref, sign_segment
from waggle.core.log.storage.segments import InvalidSegmentError, SegmentReader, build_pending_line

_SegmentIndex = dict[tuple[int, int, str], str]
"""Commit ids keyed by the first seq, last seq and chain hash that their messages state."""


def classify_rewrite(
    logs: SegmentReader, local_tip: str, remote_tip: str
) -> Literal["other", "bare", "cut"]:
    """Compare the commit `remote_tip` with the verified log that ends at `local_tip`.

    Return `bare` if they differ only in signatures, `cut` if content was removed, and `other` if it
    is not a rewrite of this log.
    """
    local_segments = _index_segments(logs, local_tip)
    remote_segments = _index_segments(logs, remote_tip)
    if local_segments.keys().isdisjoint(remote_segments):
        return "other"
    local_last_seq = max(last for _, last, _ in local_segments)
    remote_only = remote_segments.keys() - local_segments.keys()
    if any(last <= local_last_seq for _, last, _ in remote_only):
        return "other"  # a filter never invents segments, so someone has added one of their own
    remote_last_seq = max(last for _, last, _ in remote_segments)
    for key, oid in local_segments.items():
        first, last, _ = key
        if last > remote_last_seq:
            continue
        if not _has_same_content(logs, oid, remote_segments.get(key), is_first=first == 1):
            return "cut"
    if remote_only:
        return "other"  # those segments were never verified; only their owner knows them
    return "bare"


def collect_surviving_entries(
    logs: SegmentReader, local_tip: str, remote_tip: str, log: tuple[str, str]
) -> list[PendingLine]:
    """Return the entries that a rewrite left intact, so that they can be appended again."""
    remote_segments = _index_segments(logs, remote_tip)
    remote_last_seq = max((last for _, last, _ in remote_segments), default=0)
    surviving: list[PendingLine] = []
    for part in logs.walk_forward(local_tip, *log):
        if isinstance(part, Refusal):
            break
        oid, links = part
        rewritten_oid = remote_segments.get((links[0].seq, links[-1].seq, links[-1].id))
        if rewritten_oid is not None:
            surviving += _collect_intact_entries(logs, oid, rewritten_oid, links)
        elif links[-1].seq > remote_last_seq:  # written after the rewrite
            for link in links:
                pending_line = build_pending_line(logs.objects, logs, oid, link)
                pending_line.commits = ()  # they may descend from the old history
                surviving.append(pending_line)
    return surviving


class MatchedSegment(Struct, frozen=True):
    """A segment, signed or not, whose entries lead to a verified chain hash."""

    oid: str
    statement: SegmentStatement
    links: list[Link]


def read_matching_copy(
    logs: SegmentReader, log: tuple[str, str], tip: Tip, copy: str
) -> list[MatchedSegment]:
    """Return the segments of `copy` that have exactly the entries up to `tip`, or else none."""
    head = make_initial_head(*log)
    segments: list[MatchedSegment] = []
    try:
        for oid, statement in reversed(list(logs.walk_backward(copy))):
            lines = split_entry_lines(logs.objects.read_file(oid, ENTRIES_FILE, SEGMENT_BYTES_MAX))
            links = validate_segment(head, statement, lines)
            if isinstance(links, Refusal) or (statement.space, statement.replica) != log:
                return []
            segments.append(MatchedSegment(oid, statement, links))
            head = Head(statement.last, statement.hash, links[-1].envelope.at)
            if (head.seq, head.id) == tip[1:]:
                return segments
    except InvalidSegmentError, MissingObjectError, ValueError:
        return []  # it is not a complete copy
    return []


def read_local_copy(logs: SegmentReader, log: tuple[str, str], tip: Tip) -> list[MatchedSegment]:
    """Return the result of `read_matching_copy` for this repository's ref or archive of `log`."""
    space, replica = log
    copy = logs.objects.refs.get(format_log_ref(space, replica))
    copy = copy or ArchiveReader(logs.objects).read_local_logs(space).get(replica)
    if not copy:
        return []
    return read_matching_copy(logs, log, tip, copy)


def sign_segments(
    logs: SegmentReader, owner: Identity, segments: Sequence[MatchedSegment], kept: Collection[str]
) -> str:
    """Durably write `segments` as a signed chain that attaches only `kept`, and return its tip."""
    chain: list[str] = []
    for segment in segments:
        lines = [link.line for link in segment.links]
        text = b"".join(lines)
        # An entry mentions each commit that is attached for it, but not a filter's replacement.
        attached = [
            parent
            for parent in logs.get_parents(segment.oid)
            if parent in kept and parent.encode() in text
        ]
        tree = _get_tree(logs, segment.oid)
        commit = sign_segment(owner, segment.statement, lines, tree, [*chain[-1:], *attached])
        chain.append(logs.objects.write_commit(commit))
    logs.objects.fsync_objects()
    return chain[-1]


def list_attached_commits(logs: SegmentReader, tip: str) -> set[str]:
    """Return the commits that the chain of `tip` attaches."""
    return _list_outside_parents(logs, _index_segments(logs, tip).values())


def list_detached_commits(logs: SegmentReader, tip: str, copy: str) -> set[str]:
    """Return the commits that the chain of `tip` attaches and `copy` does not, up to its end."""
    end = max((last for _, last, _ in _index_segments(logs, copy)), default=0)
    covered = [oid for (_, last, _), oid in _index_segments(logs, tip).items() if last <= end]
    return _list_outside_parents(logs, covered) - list_attached_commits(logs, copy)


def _list_outside_parents(logs: SegmentReader, segments: Collection[str]) -> set[str]:
    return {parent for oid in segments for parent in logs.get_parents(oid)} - set(segments)


def has_same_trees(logs: SegmentReader, tip: str, copy: str) -> bool:
    """Return whether `copy` has the same entries and files as the start of the chain of `tip`."""

    def list_trees(newest: str) -> list[str]:
        return [_get_tree(logs, oid) for oid in reversed(_index_segments(logs, newest).values())]

    copied = list_trees(copy)
    return bool(copied) and copied == list_trees(tip)[: len(copied)]


def has_attached_files(logs: SegmentReader, oid: str) -> bool:
    """Return whether the tree of a matched segment has anything besides its entries."""
    return len(parse_tree(logs.objects.read_bytes(_get_tree(logs, oid)))) > 1


def _get_tree(logs: SegmentReader, oid: str) -> str:
    return logs.objects.read_bytes(oid)[COMMIT_TREE_FIELD].decode()


def _index_segments(logs: SegmentReader, oid: str) -> _SegmentIndex:
    index: _SegmentIndex = {}
    try:
        for commit, statement in logs.walk_backward(oid):
            index[statement.first, statement.last, statement.hash] = commit
    except InvalidSegmentError, MissingObjectError:
        return index  # earlier commits are not segments, so treat them as removed
    return index


def _has_same_content(
    logs: SegmentReader, oid: str, rewritten_oid: str | None, *, is_first: bool
) -> bool:
    """Return whether two segments have the same tree and the same attached commits."""
    if rewritten_oid is None:
        return False
    if oid == rewritten_oid:
        return True
    if _get_tree(logs, oid) != _get_tree(logs, rewritten_oid):
        return False
    parents = logs.get_parents(oid)
    rewritten_parents = logs.get_parents(rewritten_oid)
    if is_first:
        return parents == rewritten_parents
    return parents[1:] == rewritten_parents[1:]  # the first parent is the previous segment


def _collect_intact_entries(
    logs: SegmentReader, oid: str, rewritten_oid: str, links: list[Link]
) -> list[PendingLine]:
    try:
        lines = set(split_entry_lines(logs.objects.read_file(rewritten_oid, ENTRIES_FILE)))
    except MissingObjectError, ValueError:
        return []  # the entries file was removed
    parents = set(logs.get_parents(rewritten_oid))
    surviving = []
    for link in links:
        pending_line = build_pending_line(logs.objects, logs, oid, link)
        has_all_files = all(
            _has_file_content(logs, rewritten_oid, f"{CONTENT_DIR}/{link.seq}/{path}", data)
            for path, data in pending_line.content.items()
        )
        if link.line in lines and has_all_files:
            pending_line.commits = [commit for commit in pending_line.commits if commit in parents]
            surviving.append(pending_line)
    return surviving


def _has_file_content(logs: SegmentReader, commit: str, path: str, data: bytes) -> bool:
    try:
        return logs.objects.read_file(commit, path) == data
    except MissingObjectError, ValueError:
        return False  # the file was removed
