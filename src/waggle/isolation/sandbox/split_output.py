"""A program's standard output and standard error in separate files, and both in its log.

The program writes to files, not to pipes, so it never waits for waggle. Their new lines are copied
to the log at intervals, within which standard error comes last, because it explains a failure.
"""

from __future__ import annotations

import os
from typing import IO

from waggle.base.utils.files import remove_if_present
from waggle.isolation.sandbox import capped_log
from waggle.isolation.sandbox.capped_log import KEPT_END_BYTES


def get_stderr_path(stdout_path: str) -> str:
    """Return the file for the standard error of the program that writes to `stdout_path`."""
    return f"{os.path.splitext(stdout_path)[0]}.stderr"


def remove_streams(stdout_path: str) -> None:
    """Remove the files of both streams."""
    for path in (stdout_path, get_stderr_path(stdout_path)):
        remove_if_present(path)


class StreamCopier:
    """Copies both streams of one start of a program to its log."""

    def __init__(self, stdout_path: str, log_path: str, *, is_streamed: bool = False) -> None:
        """If standard output `is_streamed`, even its unfinished lines are copied."""
        self._log_path = log_path
        self._streamed_path = stdout_path if is_streamed else ""
        self._unfinished_path = ""
        """The stream whose unfinished line ends the log."""
        self._offsets = dict.fromkeys((stdout_path, get_stderr_path(stdout_path)), 0)

    def copy_new_output(self, *, has_ended: bool) -> None:
        """Append the new lines to the log, and the unfinished ones if the program `has_ended`."""
        with open(self._log_path, "ab", opener=capped_log.open_private) as log:
            for path, offset in self._offsets.items():
                with open(path, "rb") as stream:
                    # `echo > /dev/stderr` opens the file again, and truncates it.
                    stream.seek(offset if offset <= os.path.getsize(path) else 0)
                    data = _read_newest(stream, log)
                    copies_all = has_ended or path == self._streamed_path
                    end = len(data) if copies_all else _find_lines_end(data)
                    self._offsets[path] = stream.tell() - len(data) + end
                if end:
                    if self._unfinished_path not in {"", path}:
                        log.write(b"\n")
                    log.write(data[:end])
                    self._unfinished_path = "" if data.endswith(b"\n", 0, end) else path
                capped_log.deallocate_middle(path)
        if has_ended:
            capped_log.truncate_middle(self._log_path)


def _read_newest(stream: IO[bytes], log: IO[bytes]) -> bytes:
    """Return the rest of `stream`. Of a flood, first give `log` the start and a hole."""
    size = os.fstat(stream.fileno()).st_size
    newest = size - KEPT_END_BYTES
    if stream.tell() < newest:
        log.write(stream.read(max(0, min(newest, KEPT_END_BYTES) - stream.tell())))
        log.flush()
        # The hole lets the log count what it leaves out.
        log.truncate(os.fstat(log.fileno()).st_size + newest - stream.tell())
        stream.seek(newest)
    return stream.read(max(0, size - stream.tell()))


def _find_lines_end(data: bytes) -> int:
    return max(data.rfind(b"\n"), data.rfind(b"\r")) + 1
