"""Lets only one of several identical calls of `decide` in a clone pay for samples at a time.

Each step has one byte in a lock file. The system releases such a lock when its process dies, and a
forked child does not inherit it. But it belongs to the whole process, and closing any descriptor of
the file ends it, so the calls within one process share a descriptor and a list of their steps.
"""

from __future__ import annotations

import errno
import fcntl
import os
import threading

from msgspec import Struct

from waggle.base.utils import local_files

_OFFSET_DIGITS = 15
"""So many hex digits of a step's hash fit into a file offset."""


class _LockFile(Struct):
    fd: int
    offsets: set[int]


_files: dict[str, _LockFile] = {}
_mutex = threading.Lock()


def _forget_parent_locks() -> None:
    global _mutex  # noqa: PLW0603 - another thread may have held it during the fork
    _mutex = threading.Lock()
    while _files:
        os.close(_files.popitem()[1].fd)


os.register_at_fork(after_in_child=_forget_parent_locks)


class StepTurn:
    """One call's turn at a step."""

    def __init__(self, store_dir: str, space: str, step: str) -> None:
        self._path = local_files.LOCKS.get_path(store_dir, f"steps-{space}")
        self._offset = int(step[:_OFFSET_DIGITS], 16)
        self._file: _LockFile | None = None

    def try_to_take(self) -> bool:
        """Return whether this call has the turn now."""
        if self._file is not None:
            return True
        with _mutex:
            try:
                return self._lock_byte()
            except OSError as error:
                # Without a lock file, as on a read-only disk, the call goes on by itself.
                is_taken = error.errno in {errno.EACCES, errno.EAGAIN} and self._path in _files
                self._close_if_unused()
                return not is_taken

    def _lock_byte(self) -> bool:
        if self._path not in _files:
            fd = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            _files[self._path] = _LockFile(fd, set())
        file = _files[self._path]
        if self._offset in file.offsets:
            return False
        fcntl.lockf(file.fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, self._offset)
        file.offsets.add(self._offset)
        self._file = file
        return True

    def release(self) -> None:
        """End the turn, if this call has it."""
        file = self._file
        self._file = None
        with _mutex:
            if file is not None and file is _files.get(self._path):  # not after a fork
                fcntl.lockf(file.fd, fcntl.LOCK_UN, 1, self._offset)
                file.offsets.remove(self._offset)
                self._close_if_unused()

    def _close_if_unused(self) -> None:
        if self._path in _files and not _files[self._path].offsets:
            os.close(_files.pop(self._path).fd)
