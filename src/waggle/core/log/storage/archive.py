"""The archive: one ref that keeps the logs of retired devices reachable in place of their own refs.

    refs/waggle/_archive/<space>/logs     on a remote
    refs/waggle/_archive/<space>/<oid>    locally, one for each archive that this store relies on

Each commit adds a batch of logs. Its first parent is the previous batch, its other parents are the
newest segments of the logs, and its message has one `REPLICA OID` line for each. Segments are not
rewritten, so their signatures and attached commits stay intact.

The archive is not signed. A line claims no more than a ref does, and the log that it names is
verified in the same way. A log that an archive lacks or misstates is pushed again by any device
that has it.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from itertools import islice

from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.locate import ARCHIVE_DIR, LOG_REF_PREFIX
from waggle.base.git.repo import Repo
from waggle.base.git.subprocess_git import (
    SEGMENT_OBJECT_BYTES_MAX,
    MissingObjectError,
    TooLargeError,
)
from waggle.base.utils.ids import is_replica_id
from waggle.core.log.storage.segments import (
    InvalidSegmentError,
    SegmentReader,
    parse_commit_parents,
)

LOGS_PER_COMMIT_MAX = 500
"""The number of logs that one commit of an archive adds."""
_SUBJECT = "waggle archive"
_AUTHOR = b"waggle <archive@waggle.invalid> %d +0000"


def get_local_archive_dir(space: str) -> str:
    """Return the prefix of this repository's archive refs, with a trailing slash."""
    return f"{LOG_REF_PREFIX}/{ARCHIVE_DIR}/{space}/"


def write_archive(objects: Repo, head: str | None, logs: Mapping[str, str], now_ms: int) -> str:
    """Add `logs` (replica to segment) to the archive that ends at `head`. Return the new head."""
    tree = objects.write_tree({})
    author = _AUTHOR % (now_ms // 1000)

    def write_commit(parents: list[str], lines: str) -> str:
        text = f"{_SUBJECT}\n{lines}"
        return objects.write_commit(
            encode_commit(tree=tree, parents=parents, author=author, text=text)
        )

    # With an empty root commit, following first parents never leads into a log.
    head = head or write_commit([], "")
    remaining = iter(sorted(logs.items()))
    while batch := dict(islice(remaining, LOGS_PER_COMMIT_MAX)):
        lines = "".join(f"{replica} {oid}\n" for replica, oid in batch.items())
        head = write_commit([head, *batch.values()], f"\n{lines}")
    return head


def parse_archive_commit(commit: bytes) -> tuple[str | None, dict[str, str]]:
    """Return the previous batch of a raw commit and the logs that it adds, by replica.

    Any other kind of commit ends the archive. A line counts only if it names a parent, because
    nothing else is kept reachable.
    """
    subject, *lines = commit.partition(b"\n\n")[2].decode(errors="replace").split("\n")
    if subject != _SUBJECT:
        return None, {}
    parents = parse_commit_parents(commit)
    if not parents:
        return None, {}
    segments = set(parents[1:])
    pairs = (line.partition(" ") for line in lines)
    logs = {replica: oid for replica, _, oid in pairs if oid in segments and is_replica_id(replica)}
    return parents[0], logs


class ArchiveReader:
    """Lists the logs in archives."""

    def __init__(self, objects: Repo) -> None:
        self._objects = objects
        self._indexes: dict[str, dict[str, str]] = {}

    def list_local_archives(self, space: str) -> dict[str, str]:
        """Return this repository's archive refs for `space`, mapping names to commits."""
        return self._objects.refs.list_refs(get_local_archive_dir(space))

    def read_local_logs(self, space: str) -> dict[str, str]:
        """Return the logs that this repository's archives keep reachable, by replica."""
        return self.read_logs(self.list_local_archives(space))

    def read_logs(self, archives: Mapping[str, str]) -> dict[str, str]:
        """Return the unverified newest segment of each log in `archives` (ref name to commit)."""
        logs: dict[str, str] = {}
        for _, head in sorted(archives.items()):
            if head not in self._indexes:
                self._indexes[head] = self._build_index(head)
            logs.update(self._indexes[head])
        return logs

    def _build_index(self, head: str) -> dict[str, str]:
        """Read all batches of an archive. A later batch overrides an earlier one."""
        batches: list[dict[str, str]] = []
        oid: str | None = head
        # The logs in and before an unreadable batch count as not archived, and keep their own refs.
        with suppress(MissingObjectError, TooLargeError, ValueError):
            while oid is not None:
                kind, data = self._objects.read_object(oid, SEGMENT_OBJECT_BYTES_MAX)
                if kind != "commit":
                    break
                oid, batch = parse_archive_commit(data)
                if oid is not None and not batch:
                    batch = self._name_filtered_logs(parse_commit_parents(data)[1:])
                batches.append(batch)
        index: dict[str, str] = {}
        for batch in reversed(batches):
            index.update(batch)
        return index

    def _name_filtered_logs(self, parents: list[str]) -> dict[str, str]:
        """Return the logs of a batch whose parents a history filter has replaced."""
        logs = SegmentReader(self._objects)
        batch = {}
        for parent in parents:
            with suppress(InvalidSegmentError):  # it is not a log
                _, statement = next(logs.walk_backward(parent))
                if not logs.is_signed(parent):
                    batch[statement.replica] = parent
        return batch
