"""The places at which a merge has kept two insertions: their identity, and their lines."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hashlib import blake2b

from msgspec import Struct

from waggle.isolation.merge.three_way import PathChange
from waggle.isolation.worktree.commits import to_display_path

CONTEXT_LINES = 20
"""How many lines are shown before and after two insertions."""


class KeptBoth(Struct, frozen=True):
    """What the merge of one change has kept beside the lines of other changes."""

    paths: tuple[str, ...] = ()
    """The files, as people read them. None if the merge needed no such decision."""
    digest: str = ""
    """Identifies the inserted lines of both sides, whatever else their files contain."""


def find_kept_both(changes: Iterable[PathChange]) -> KeptBoth:
    """Return where the merge that made `changes` has kept two insertions at one place."""
    joined = [change for change in changes if change.joints]
    if not joined:
        return KeptBoth()
    digest = blake2b(digest_size=16)
    for change in joined:
        path, data = change.path.encode(errors="surrogateescape"), change.data or b""
        for start, middle, end in change.joints:
            for part in (path, data[start:middle], data[middle:end]):
                digest.update(b"%d:%b" % (len(part), part))
    return KeptBoth(tuple(to_display_path(change.path) for change in joined), digest.hexdigest())


def format_kept_insertions(changes: Iterable[PathChange]) -> str:
    """Return the merged lines of `changes`, with `A` before earlier and `B` before later lines."""
    return "\n".join(line for change in changes for line in _iter_marked_lines(change))


def _iter_marked_lines(change: PathChange) -> Iterator[str]:
    data = change.data or b""
    for start, middle, end in change.joints:
        earlier_lines = data[:start].splitlines()
        yield f"{to_display_path(change.path)}, line {len(earlier_lines) + 1}:"
        parts = (
            (" ", earlier_lines[-CONTEXT_LINES:]),
            ("A", data[start:middle].splitlines()),
            ("B", data[middle:end].splitlines()),
            (" ", data[end:].splitlines()[:CONTEXT_LINES]),
        )
        for mark, lines in parts:
            for line in lines:
                text = line.decode(errors="replace").replace("\0", "\ufffd")
                yield f"{mark}| {text}"
