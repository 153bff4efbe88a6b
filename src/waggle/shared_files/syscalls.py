"""System calls that Python lacks: atomic file exchange and change notification."""

from __future__ import annotations

import ctypes
import errno
import os
import sys
from collections.abc import Callable
from functools import cache

_AT_FDCWD = -100
"""Resolve paths relative to the working directory."""
_LINUX_RENAME_FLAGS = {"exchange": 2, "new": 1}
_MACOS_RENAME_FLAGS = {"exchange": 2, "new": 4}
_WATCH_MASK = 0x2 | 0x8 | 0x40 | 0x80 | 0x100 | 0x200
"""IN_MODIFY, IN_CLOSE_WRITE, IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE, IN_DELETE."""
_EVENT_BYTES = 64 * 1024


@cache
def _load_libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def exchange_files(source: str, target: str) -> bool:
    """Swap two files atomically, or return False if that is unsupported. Raises `OSError`."""
    return _rename_with_flags("exchange", source, target)


def rename_no_replace(source: str, target: str) -> bool:
    """Rename a file or raise `FileExistsError`. Return False if that cannot be done atomically."""
    return _rename_with_flags("new", source, target)


def _rename_with_flags(mode: str, source: str, target: str) -> bool:
    source_bytes, target_bytes = os.fsencode(source), os.fsencode(target)
    try:
        if sys.platform == "linux":
            failed = _load_libc().renameat2(
                _AT_FDCWD, source_bytes, _AT_FDCWD, target_bytes, _LINUX_RENAME_FLAGS[mode]
            )
        elif sys.platform == "darwin":
            failed = _load_libc().renamex_np(source_bytes, target_bytes, _MACOS_RENAME_FLAGS[mode])
        else:
            return False
    except AttributeError:  # an old C library
        return False
    if not failed:
        return True
    error_number = ctypes.get_errno()
    if error_number in {errno.EINVAL, errno.ENOSYS, errno.ENOTSUP, errno.EXDEV}:
        return False
    raise OSError(error_number, os.strerror(error_number), source, None, target)


class ChangeNotifier:
    """Reports changes in directories within a millisecond on Linux, and polls elsewhere."""

    def __init__(self) -> None:
        self.fd = -1
        self._watches: dict[str, int] = {}
        if sys.platform == "linux":
            self.fd = _load_libc().inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)

    def watch(self, directories: set[str]) -> None:
        """Watch exactly these directories."""
        if self.fd < 0:
            return
        for directory in self._watches.keys() - directories:
            _load_libc().inotify_rm_watch(self.fd, self._watches.pop(directory))
        for directory in directories:  # add all again, because a directory may have been replaced
            watch_descriptor = _load_libc().inotify_add_watch(
                self.fd, os.fsencode(directory), _WATCH_MASK
            )
            if watch_descriptor >= 0:
                self._watches[directory] = watch_descriptor

    def wait(self, seconds: float, sleep: Callable[[float], object]) -> bool:
        """Wait up to `seconds` for a change, and return whether there may have been one."""
        if self.fd < 0:
            sleep(min(seconds, POLL_INTERVAL_S))
            return True
        import select

        if not select.select([self.fd], [], [], seconds)[0]:
            return False
        os.read(self.fd, _EVENT_BYTES)
        return True

    def close(self) -> None:
        """Stop watching."""
        if self.fd >= 0:
            os.close(self.fd)
            self.fd = -1


POLL_INTERVAL_S = 0.02
"""How often files are polled on systems without change notification."""
