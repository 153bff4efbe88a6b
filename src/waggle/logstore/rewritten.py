"""Handle a log that was rewritten on a remote, for example by `git filter-repo` after a leak.

Such tools recreate every commit, which drops the signatures, so nothing verifies any more. The
segments can still be identified by their commit messages and compared with the local ones:

- If only signatures and ids differ, the log was rewritten incidentally and is restored.
- If a tree differs, a segment is missing or an attached commit was rewritten, the content is
  assumed to have been removed on purpose. The remote log is left as it is so that every device
  notices. Its owner continues as a new replica and appends the unchanged entries again.

A deleted ref gives no hint of the reason, so that log is restored in full.
"""

from __future__ import annotations

from typing import Literal

from waggle.git.subprocess_git import MissingObjectError
from waggle.log.chain import Link, Refusal
from waggle.log.segment import CONTENT_DIR, ENTRIES_FILE, split_entry_lines
from waggle.logstore.segments import InvalidSegmentError, SegmentReader, build_pending_line
from waggle.store.journal import PendingLine

_SegmentIndex = dict[tuple[int, int, str], str]
"""Commit ids keyed by the first seq, last seq and chain hash that their messages state."""


def classify_rewrite(
    logs: SegmentReader, local_tip: str, remote_tip: str
) -> Literal["other", "bare", "cut"]:
    """Compare the commit `remote_tip` with the verified log that ends at `local_tip`.

    Return `bare` if they differ only in signatures, `cut` if content was removed, and `other` if it
    is not a rewrite of this log.
    """
    local_segments, remote_segments = (
        _index_segments(logs, local_tip),
        _index_segments(logs, remote_tip),
    )
    local_last_seq = max((last for _, last, _ in local_segments), default=0)
    # A filter never invents segments, so someone has added one of their own.
    if local_segments.keys().isdisjoint(remote_segments) or any(
        key[1] <= local_last_seq for key in remote_segments.keys() - local_segments.keys()
    ):
        return "other"
    remote_last_seq = max(last for _, last, _ in remote_segments)
    for key, oid in local_segments.items():
        if key[1] <= remote_last_seq and not _has_same_content(
            logs, oid, remote_segments.get(key), is_first=key[0] == 1
        ):
            return "cut"
    # Segments that exist only on the remote were never verified; only their owner knows them.
    return "bare" if remote_segments.keys() <= local_segments.keys() else "other"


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
            surviving += [build_pending_line(logs.objects, logs, oid, link) for link in links]
    return surviving


def _index_segments(logs: SegmentReader, oid: str) -> _SegmentIndex:
    index: _SegmentIndex = {}
    try:
        for commit, statement in logs.walk_backward(oid):
            index[statement.first, statement.last, statement.hash] = commit
    except (InvalidSegmentError, MissingObjectError):
        return index  # earlier commits are not segments, so treat them as removed
    return index


def _has_same_content(
    logs: SegmentReader, oid: str, rewritten_oid: str | None, *, is_first: bool
) -> bool:
    """Return whether two segments have the same tree and the same attached commits."""
    if rewritten_oid is None or oid == rewritten_oid:
        return rewritten_oid is not None
    attached = slice(0 if is_first else 1, None)
    return (
        logs.objects.read_bytes(oid)[:45]
        == logs.objects.read_bytes(rewritten_oid)[:45]  # the tree's id
        and logs.get_parents(oid)[attached] == logs.get_parents(rewritten_oid)[attached]
    )


def _collect_intact_entries(
    logs: SegmentReader, oid: str, rewritten_oid: str, links: list[Link]
) -> list[PendingLine]:
    try:
        lines = set(split_entry_lines(logs.objects.read_file(rewritten_oid, ENTRIES_FILE)))
    except (MissingObjectError, ValueError):
        return []  # the entries file was removed
    parents, surviving = set(logs.get_parents(rewritten_oid)), []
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
    except (MissingObjectError, ValueError):
        return False  # the file was removed
