"""Detect each new version of a shared file, and whether anyone read the previous version.

Reading and swapping are mutually exclusive, so that no version is taken to be newer than it is.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Mapping, Sequence

from waggle.core.files.disk import (
    O_NOATIME,
    SharedFiles,
    UnshareableFileError,
    find_shared_root,
    format_spelling_clash,
)
from waggle.core.files.textmerge.base_version import Reading
from waggle.core.files.textmerge.merge import Text

_OPEN_FILES_MAX = 200
"""The number of files that are kept open to detect their readers."""


class SharedFileReader:
    """A thread-safe reader of shared files."""

    def __init__(
        self,
        files: SharedFiles,
        last_texts: Mapping[str, Text],
        now: Callable[[], float],
        *,
        long_running: bool,
    ) -> None:
        """Start from `last_texts`. A `long_running` reader may keep files open."""
        self.files = files
        self.lock = threading.RLock()
        """Held while files are read or swapped."""
        self.unshareable: dict[str, str] = {}
        """The files that cannot be read as text, with the reason."""
        self._last_texts = dict(last_texts)
        self._now = now
        self._tracks_reads = long_running and not _lacks_access_times(files.root)
        self._open_files: dict[str, tuple[int, int]] = {}
        """Each file's descriptor, and when another process last read it."""
        self._pending: list[tuple[str, Reading]] = []

    def scan_for_changes(self, shared_paths: Sequence[str]) -> None:
        """Read the files under `shared_paths`, and remember those that have changed."""
        with self.lock:
            known_paths = {
                path for path in self._last_texts if find_shared_root(path, shared_paths)
            }
            shadowed_roots = list(filter(self.files.is_shadowed, shared_paths))
            listed = self.files.list_files(shared_paths)
            for path in sorted(listed | known_paths):
                if root := find_shared_root(path, shadowed_roots):
                    # Nothing shares it under the other spelling, so it must not count as deleted.
                    self.unshareable[path] = format_spelling_clash(self.files.find_spelling(root))
                else:
                    self._scan_file(path, is_listed=path in listed)

    def _scan_file(self, path: str, *, is_listed: bool) -> None:
        try:
            is_shadowed = not is_listed and self.files.is_shadowed(path)
            text = None if is_shadowed else self.files.read(path)
        except UnshareableFileError as error:
            self.unshareable[path] = str(error)
            return
        self.unshareable.pop(path, None)
        if text != self._last_texts.get(path):
            changed_at = self._get_change_time(path)
            was_read = self._track_version(path)
            self._pending.append((path, Reading(changed_at, text, was_read)))
            self._last_texts[path] = text
        elif self._tracks_reads and path not in self._open_files and not is_shadowed:
            self._track_version(path)

    def _get_change_time(self, path: str) -> float:
        """Return when a file was written or removed, as far as the file system can tell."""
        now = self._now()
        if self._tracks_reads:
            return now
        full_path = self.files.get_full_path(path)
        if self.files.is_shadowed(path):  # a rename does not change the file's own timestamp
            full_path = os.path.dirname(full_path)
        while not os.path.lexists(full_path):
            full_path = os.path.dirname(full_path)
        return min(now, os.lstat(full_path).st_mtime)

    def _track_version(self, path: str) -> bool:
        """Start to detect reads of a file's current version.

        Return whether anyone read its previous version, or True if that is unknown.
        """
        if not self._tracks_reads:
            return True
        was_read = True
        if path in self._open_files:
            fd, last_read_ns = self._open_files.pop(path)
            was_read = os.fstat(fd).st_atime_ns > last_read_ns
            os.close(fd)
        if len(self._open_files) < _OPEN_FILES_MAX:
            try:
                fd = os.open(self.files.resolve_path(path), os.O_RDONLY | O_NOATIME | os.O_NOFOLLOW)
            except OSError, UnshareableFileError:
                return was_read
            status = os.fstat(fd)  # an access after the last write counts as a read of this version
            self._open_files[path] = fd, min(status.st_atime_ns, status.st_mtime_ns)
        return was_read

    def take_readings(self) -> list[tuple[str, Reading]]:
        """Return and clear the readings that were collected since the last call, in order."""
        with self.lock:
            readings, self._pending = self._pending, []
            return readings

    def has_pending_reading(self, path: str) -> bool:
        """Return whether a file has a new version that `take_readings` has not returned yet."""
        return any(pending_path == path for pending_path, _ in self._pending)

    def record_write(self, path: str, text: Text) -> bool:
        """Record the text just written to a file, and return whether the old one was read.

        The caller must hold the lock.
        """
        self._last_texts[path] = text
        return self._track_version(path)

    def close(self) -> None:
        """Close the files that were kept open."""
        for fd, _ in self._open_files.values():
            os.close(fd)
        self._open_files.clear()


def _lacks_access_times(directory: str) -> bool:
    """Return whether the file system does not record access times."""
    flag = getattr(os, "ST_NOATIME", 0)
    return not flag or bool(os.statvfs(directory).f_flag & flag)
