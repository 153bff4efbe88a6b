"""A log file for a program's output that keeps only the start and the end if it grows too large.

The program writes directly to the file, so it never waits for a reader. While it runs, the middle
is deallocated without changing any offsets. Afterwards `truncate_middle` rewrites the file.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import re
import struct
import sys
from typing import NamedTuple

from waggle.base.utils.clock import OUTPUT_BYTES_MAX

MARKER_BYTES = 64
"""The space for the marker line that states how much was omitted."""
KEPT_END_BYTES = OUTPUT_BYTES_MAX // 2 - MARKER_BYTES
"""The number of bytes that are kept at each end."""
_TRUNCATION_MARKER = re.compile(rb"\n\[waggle left out (\d+) bytes here\]\n")
_KEEP_SIZE, _PUNCH_HOLE = 1, 2
_F_PUNCHHOLE = 99
"""The number of this `fcntl` command on macOS."""


def deallocate_middle(log_path: str) -> None:
    """Free the disk space of the middle of a log that is still being written.

    If the system or file system cannot do that, the space is freed only by `truncate_middle`.
    """
    with open(log_path, "r+b") as file:
        size = os.fstat(file.fileno()).st_size
        if size > OUTPUT_BYTES_MAX:
            punch_hole = _punch_hole_on_macos if sys.platform == "darwin" else _punch_hole_on_linux
            punch_hole(file.fileno(), KEPT_END_BYTES + MARKER_BYTES, size - KEPT_END_BYTES)


def _punch_hole_on_linux(fd: int, start: int, end: int) -> None:
    libc = ctypes.CDLL(None)
    fallocate = getattr(libc, "fallocate64", None) or getattr(libc, "fallocate", None)
    if fallocate is not None:
        fallocate(fd, _KEEP_SIZE | _PUNCH_HOLE, ctypes.c_int64(start), ctypes.c_int64(end - start))


def _punch_hole_on_macos(fd: int, start: int, end: int) -> None:
    """Free the whole blocks between `start` and `end`. macOS refuses partial ones."""
    import fcntl  # imported lazily, so that `--help` works on Windows

    block_bytes = os.fstat(fd).st_blksize
    start, end = start + -start % block_bytes, end - end % block_bytes
    if start < end:
        with contextlib.suppress(OSError):  # the file system has no sparse files
            fcntl.fcntl(fd, _F_PUNCHHOLE, struct.pack("IIqq", 0, 0, start, end - start))


def truncate_middle(log_path: str) -> None:
    """Replace the middle of an oversized log with a marker.

    Call this only when nothing writes to the log. Open readers continue to see the old file.
    """
    with contextlib.suppress(FileNotFoundError):  # nothing was printed yet
        if os.path.getsize(log_path) > OUTPUT_BYTES_MAX:
            with open(f"{log_path}.new", "wb", opener=open_private) as target:
                target.write(read_capped_log(log_path))
            os.replace(f"{log_path}.new", log_path)


def open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def read_capped_log(log_path: str) -> bytes:
    """Return the retained parts of a log, even while it is written. Return b"" if it is missing."""
    try:
        with open(log_path, "rb") as file:
            size = os.fstat(file.fileno()).st_size
            if size <= OUTPUT_BYTES_MAX:
                return file.read()
            head, omitted = file.read(KEPT_END_BYTES), size - 2 * KEPT_END_BYTES
            # A resumed agent's log was already truncated once.
            if old_marker := _TRUNCATION_MARKER.match(file.read(MARKER_BYTES)):
                omitted += int(old_marker[1]) - len(old_marker[0])
            file.seek(size - KEPT_END_BYTES)
            marker = b"\n[waggle left out %d bytes here]\n" % omitted
            return head + marker + file.read(KEPT_END_BYTES)
    except FileNotFoundError:
        return b""


class LogPart(NamedTuple):
    """The newest lines of a log."""

    data: bytes
    skipped: int
    """The number of bytes between the requested offset and `data`."""
    end: int
    """The offset at which to continue reading."""


def read_new_lines(log_path: str, offset: int, bytes_max: int, *, is_growing: bool) -> LogPart:
    """Return the lines after `offset` that are within the last `bytes_max` bytes of a log.

    If the log `is_growing`, an incomplete last line is left for the next call.
    """
    try:
        with open(log_path, "rb") as file:
            size = os.fstat(file.fileno()).st_size
            # After `truncate_middle`, the offset no longer tells which of the last lines are new.
            offset = offset if offset <= size else 0
            start = file.seek(max(offset, size - bytes_max))
            data = file.read(size - start)
    except FileNotFoundError:
        return LogPart(b"", 0, offset)
    first = data.find(b"\n") + 1 if start > offset else 0
    last = max(data.rfind(b"\n"), data.rfind(b"\r")) + 1 if is_growing else len(data)
    return LogPart(data[first:last], start + first - offset, start + last)
