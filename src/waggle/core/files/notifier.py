"""Waiting for changes in directories: with inotify on Linux, and with watchfiles on macOS.

watchfiles also supports Linux, but it collects events in steps of 50 ms. inotify reports a version
of a file within a millisecond, before the next writer can overwrite it.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import select
import sys
import time
from collections.abc import Generator

_WATCH_MASK = 0x2 | 0x8 | 0x40 | 0x80 | 0x100 | 0x200
"""IN_MODIFY, IN_CLOSE_WRITE, IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE, IN_DELETE."""
_EVENT_BYTES = 64 * 1024


class ChangeNotifier:
    """The notifier for systems without notifications, whose every wait times out."""

    def __init__(self, timeout_s: float) -> None:
        self.timeout_s = timeout_s

    def watch(self, directories: set[str]) -> None:
        """Watch exactly these directories."""

    def wait(self) -> bool:
        """Wait for a change or the timeout, and return whether a change was reported."""
        time.sleep(self.timeout_s)
        return False

    def close(self) -> None:
        """Stop watching."""


class InotifyNotifier(ChangeNotifier):
    """Reports changes through inotify(7)."""

    def __init__(self, timeout_s: float) -> None:
        """Raise OSError if the user has too many inotify instances."""
        super().__init__(timeout_s)
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._watches: dict[str, int] = {}
        self._fd = self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._fd < 0:
            raise OSError(ctypes.get_errno(), "cannot create an inotify instance")

    def watch(self, directories: set[str]) -> None:
        for directory in self._watches.keys() - directories:
            self._libc.inotify_rm_watch(self._fd, self._watches.pop(directory))
        for directory in directories:  # add all again, because a directory may have been replaced
            descriptor = self._libc.inotify_add_watch(self._fd, os.fsencode(directory), _WATCH_MASK)
            if descriptor >= 0:
                self._watches[directory] = descriptor

    def wait(self) -> bool:
        poller = select.poll()  # select() fails for descriptors above 1023
        poller.register(self._fd, select.POLLIN)
        if not poller.poll(self.timeout_s * 1000):
            return False
        os.read(self._fd, _EVENT_BYTES)
        return True

    def close(self) -> None:
        os.close(self._fd)


class WatchfilesNotifier(ChangeNotifier):
    """Reports changes through watchfiles, which uses FSEvents on macOS."""

    def __init__(self, timeout_s: float) -> None:
        """Raise ImportError if watchfiles is not installed."""
        import watchfiles

        super().__init__(timeout_s)
        self._start_watching = watchfiles.watch
        self._directories: set[str] = set()
        self._changes: Generator[object] | None = None

    def watch(self, directories: set[str]) -> None:
        if directories != self._directories:
            self.close()
            self._directories = set(directories)

    def wait(self) -> bool:
        if not self._directories:
            return super().wait()
        self._changes = self._changes or self._start_watching(
            *self._directories,
            watch_filter=None,
            debounce=0,
            rust_timeout=int(self.timeout_s * 1000),
            yield_on_timeout=True,
            recursive=False,
        )
        try:
            return bool(next(self._changes))
        except OSError, RuntimeError:  # a directory has disappeared; the next wait starts over
            self.close()
            return super().wait()

    def close(self) -> None:
        if self._changes is not None:
            self._changes.close()
            self._changes = None


def create_notifier(timeout_s: float) -> ChangeNotifier:
    """Return the best notifier that works here. Each of its waits takes at most `timeout_s`."""
    with contextlib.suppress(OSError, ImportError):  # changes are then found after each timeout
        if sys.platform == "linux":
            return InotifyNotifier(timeout_s)
        else:  # noqa: RET505 - mypy skips the branch of another platform only in this form
            return WatchfilesNotifier(timeout_s)
    return ChangeNotifier(timeout_s)
