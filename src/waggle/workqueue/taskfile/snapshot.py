"""Snapshots of rendered task files, stored so that an edited file can be compared with one."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec import Struct

from waggle.base.utils.files import prune_cache, read_cache_file, write_private_file
from waggle.base.utils.ids import is_hex, validate_space_name
from waggle.workqueue.taskfile.header import DIGEST_CHARS
from waggle.workqueue.taskfile.line import (
    QueueLine,
)

SNAPSHOTS_DIR = "rendered"
MAX_SNAPSHOTS = 64
"""How many of the newest snapshots are kept. Each takes a few hundred bytes per line."""
EDITABLE_FIELDS: Final = ("title", "depends", "priority", "labels", "state")


class RenderedLine(Struct, frozen=True, kw_only=True):
    """A rendered line, and the state of its task at that time."""

    task: str
    line: QueueLine
    seen: Mapping[str, tuple[str, ...]] = {}
    """For each field, the ids of the writes that were shown."""
    edits: tuple[str, ...] = ()
    """The ids of all current writes, which a removal has to name."""
    claims: Mapping[str, str] = {}
    """The task's claims and their holders, as `replica/agent`."""
    assignee: str = ""
    """The assigned agent, even if no agent or another one has claimed the task."""
    hint: str = ""
    """How to unblock the task, if it is permanently blocked."""


class QueueSnapshot(Struct, frozen=True, kw_only=True):
    """The content of one rendering."""

    state: str = ""
    """Identifies the rendered state, since different states can render alike.

    For example, the file is empty whenever no task is open, and the same new line then means a
    different task.
    """
    rows: tuple[RenderedLine, ...]
    numbers: Mapping[str, str]
    """The task for each number in the file, including dependencies."""
    bullets: bool = False
    """Whether its lines have bullets. Earlier versions wrote none."""
    whole: bool = True
    """Whether `numbers` is complete.

    In a file from another source, an unknown number may refer to a different file.
    """


def _get_snapshots_dir(store_dir: str, space: str) -> str:
    return os.path.join(store_dir, SNAPSHOTS_DIR, validate_space_name(space))


def load_snapshot(store_dir: str, space: str, digest: str) -> QueueSnapshot | None:
    """Return a rendering's snapshot, or None if it was pruned or made in another clone."""
    if not is_hex(digest, DIGEST_CHARS):
        return None
    return read_cache_file(
        os.path.join(_get_snapshots_dir(store_dir, space), f"{digest}.json"), QueueSnapshot
    )


def save_snapshot(store_dir: str, space: str, digest: str, snapshot: QueueSnapshot) -> None:
    """Store a rendering's snapshot and prune old ones; raise `environment`."""
    directory = _get_snapshots_dir(store_dir, space)
    os.makedirs(directory, exist_ok=True)
    path = os.path.join(directory, f"{digest}.json")
    write_private_file(path, msgspec.json.encode(snapshot).decode())
    snapshots = (entry for entry in os.scandir(directory) if entry.name.endswith(".json"))
    prune_cache(snapshots, MAX_SNAPSHOTS)
