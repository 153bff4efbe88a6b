"""The files that are attached to an entry.

An entry can arrive live, and its store then be restored before it has committed the files. They are
then attached only to the copy of that entry in the store's new log.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.view.copies import list_alternates

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace


def find_entry_files(space: LocalSpace, writer: str, at: int) -> str | None:
    """Return the `COMMIT:PATH` of the files of `writer`'s entry `at`, or None if not in git."""
    for replica, timestamp in _iter_versions(space, writer, at):
        if directory := space.updater.reader.find_entry_files_revision(replica, timestamp):
            return directory
    return None


def read_entry_file(space: LocalSpace, writer: str, at: int, name: str) -> bytes:
    """Return the file `name` that `writer` attached to its entry `at`, or b"" if it is not here."""
    for replica, timestamp in _iter_versions(space, writer, at):
        # An entry of this device is in the journal before it is in git.
        if replica == space.journal.replica:
            data = space.journal.find_attached_file(space.name, timestamp, name)
            if data is not None:
                return data
        if directory := space.updater.reader.find_entry_files_revision(replica, timestamp):
            path = f"{directory}/{name}"
            return space.objects.git.run("cat-file", "blob", path, ok_statuses=(0, 128))
    return b""


def _iter_versions(space: LocalSpace, writer: str, at: int) -> Iterator[tuple[str, int]]:
    """Yield the replica and timestamp of an entry, and then those of its alternates."""
    replica = get_writer_replica(writer)
    yield replica, at
    yield from list_alternates(space.view.db, replica, at)
