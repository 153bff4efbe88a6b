"""Snapshots of rendered task files, stored so that an edited file can be compared with one."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from waggle.base.utils import local_files
from waggle.base.utils.files import prune_cache
from waggle.base.utils.ids import is_hex, validate_space_name
from waggle.workqueue.taskfile.header import DIGEST_CHARS
from waggle.workqueue.taskfile.line import (
    QueueLine,
)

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


def load_snapshot(store_dir: str, space: str, digest: str) -> QueueSnapshot | None:
    """Return a rendering's snapshot, or None if it was pruned or made in another clone."""
    if not is_hex(digest, DIGEST_CHARS):
        return None
    return local_files.RENDERED_TASKS.load(
        store_dir, QueueSnapshot, validate_space_name(space), digest
    )


def save_snapshot(store_dir: str, space: str, digest: str, snapshot: QueueSnapshot) -> None:
    """Store a rendering's snapshot and prune old ones; raise `environment`."""
    local_files.RENDERED_TASKS.save(store_dir, snapshot, validate_space_name(space), digest)
    directory = local_files.RENDERED_TASKS.get_dir(store_dir, space)
    snapshots = (entry for entry in os.scandir(directory) if entry.name.endswith(".json"))
    prune_cache(snapshots, MAX_SNAPSHOTS)
