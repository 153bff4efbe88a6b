"""Pass standard input to a command when the caller, such as a `while read` loop, may want it too.

Nothing tells a loop's list from input that is meant for the command, and ssh reads either. So the
command gets a copy, and the input stays where it is. Where that is impossible or not wanted, the
caller is told that the command has read it.
"""

from __future__ import annotations

import os
import select
import stat
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Literal

from waggle.base.errors import WaggleError
from waggle.base.utils import streams
from waggle.base.utils.process import start_daemon_thread
from waggle.base.utils.streams import StreamContent

InputMode = Literal["auto", "pass", "withhold"]
"""Whose the input is: unknown, the command's (`--stdin`) or the caller's (`--no-stdin`)."""
POLL_INTERVAL_S_MIN = 0.001
POLL_INTERVAL_S_MAX = 0.1

_OPTIONS_HINT = (
    "If the input is not meant for the command, pass --no-stdin. If it is, pass --stdin."
)
_WAS_READ = (
    "from the standard input. If you run waggle in a loop that reads the same input, that loop "
    "will miss lines."
)


def select_input_mode(*, stdin: bool, no_stdin: bool) -> InputMode:
    """Return the mode for the options `--stdin` and `--no-stdin`. Raise `usage` for both."""
    if stdin and no_stdin:
        raise WaggleError(
            "usage",
            "nothing was run, because --stdin and --no-stdin contradict each other",
            _OPTIONS_HINT,
        )
    if stdin:
        return "pass"
    if no_stdin:
        return "withhold"
    return "auto"


def is_input_shared(fd: int, mode: InputMode) -> bool:
    """Return whether the caller may go on reading `fd` after the command."""
    if mode != "auto":
        return False
    file_mode = os.fstat(fd).st_mode
    if stat.S_ISREG(file_mode):
        return os.lseek(fd, 0, os.SEEK_CUR) > 0  # a loop has read its first line
    if stat.S_ISFIFO(file_mode) or stat.S_ISSOCK(file_mode):
        return streams.may_have_other_reader(fd)
    return False


def open_input(fd: int, *, is_shared: bool, keeps_input: bool) -> DirectInput:
    """Return the input of a command that is about to start. Call its `finish` afterwards.

    With `keeps_input`, what the command reads stays in a shared stream if possible.
    """
    if not is_shared:
        return DirectInput(fd)
    if stat.S_ISREG(os.fstat(fd).st_mode):
        return _WatchedFile(fd)
    if keeps_input or not streams.has_hung_up(fd):
        with suppress(OSError):  # only Linux can peek into a pipe
            streams.peek_stream(fd)
            return _RelayedStream(fd, keeps_input=keeps_input)
    return _WatchedStream(fd)


@contextmanager
def hand_over_input(fd: int, mode: InputMode, warn: Callable[[str], None]) -> Iterator[int]:
    """Yield the input for a command that takes what it reads from `fd`, as it would in a shell."""
    if mode == "withhold":
        yield subprocess.DEVNULL
        return
    opened = open_input(fd, is_shared=is_input_shared(fd, mode), keeps_input=False)
    try:
        yield opened.fd
    finally:
        if warning := opened.finish():
            warn(warning)


class DirectInput:
    """Input that the command reads itself, as it would in a shell."""

    def __init__(self, fd: int) -> None:
        self.fd = fd
        """The command's standard input."""
        self.is_intact = False
        """Whether the source is known to have everything that it had. `finish` sets this."""

    def has_unread_input(self) -> bool:
        """Return whether the command has stopped short of the end of what it was given."""
        return streams.count_unread_bytes(self.fd) > 0

    def finish(self) -> str:
        """Return a warning if the command or the caller may have missed input, or else ""."""
        loss = self._stop_and_explain_loss()
        if not loss:
            return ""
        return f"{loss} {_OPTIONS_HINT}"

    def _stop_and_explain_loss(self) -> str:
        return ""


class _WatchedFile(DirectInput):
    """A file whose position the command shares with the caller."""

    def __init__(self, fd: int) -> None:
        super().__init__(fd)
        self._start = os.lseek(fd, 0, os.SEEK_CUR)

    def _stop_and_explain_loss(self) -> str:
        if os.lseek(self.fd, 0, os.SEEK_CUR) == self._start:
            return ""
        return f"The command has read {_WAS_READ}"


class _WatchedStream(DirectInput):
    """A stream that is compared before and after the command."""

    def __init__(self, fd: int) -> None:
        super().__init__(fd)
        self._start = streams.observe_stream(fd)

    def _stop_and_explain_loss(self) -> str:
        current = streams.observe_stream(self.fd)
        if current == self._start or not streams.may_have_lost_input(self._start, current):
            return ""
        return f"The command may have read {_WAS_READ}"


class _RelayedStream(DirectInput):
    """A stream that a thread copies to the command. It loses at most what the command has read."""

    def __init__(self, source_fd: int, *, keeps_input: bool) -> None:
        read_fd, self._write_fd = os.pipe()
        super().__init__(read_fd)
        os.set_blocking(self._write_fd, False)
        self._source_fd = source_fd
        self._keeps_input = keeps_input
        self._sent = b""
        """The start of the source's content, which has been copied to the command's pipe."""
        self._has_taken_input = False
        self._has_ended = False
        """Whether the command's pipe is closed for writing."""
        self._failure = ""
        """Why it was closed before the source ended."""
        self._stop_read_fd, self._stop_write_fd = os.pipe()
        self._thread = start_daemon_thread(self._relay)

    def has_unread_input(self) -> bool:
        return not self._has_ended or super().has_unread_input()

    def _relay(self) -> None:
        try:
            self._has_ended = self._copy_until_end()
        except OSError as error:
            self._failure = error.strerror or "it could not be read"
            self._has_ended = True
        if self._has_ended:
            os.close(self._write_fd)

    def _copy_until_end(self) -> bool:
        """Copy the source as it grows. Return False if the command ends first."""
        interval_s = POLL_INTERVAL_S_MIN
        while True:
            content = self._peek()
            if len(content.data) > len(self._sent):
                if not self._send(content.data):
                    return False
                interval_s = POLL_INTERVAL_S_MIN
                continue
            if content.has_ended:
                return True
            # The command may be waiting for a writer that is waiting for room.
            is_reading = self._count_read_bytes() > 0
            if content.may_be_full and is_reading and not streams.enlarge_pipe(self._source_fd):
                self._take_read_bytes()
            # A stream that is not empty is always readable, so its growth must be polled.
            if self._sent:
                is_running = self._wait(self._stop_read_fd, select.POLLIN, interval_s)
            else:
                is_running = self._wait(self._source_fd, select.POLLIN)
            if not is_running:
                return False
            interval_s = min(interval_s * 2, POLL_INTERVAL_S_MAX)

    def _peek(self) -> StreamContent:
        content = streams.peek_stream(self._source_fd)
        if not content.data.startswith(self._sent):
            raise OSError(0, "another process read from it at the same time")
        return content

    def _send(self, data: bytes) -> bool:
        """Send the rest of `data`. Return False if the command ends first."""
        size = len(self._sent)
        while size < len(data) and self._wait(self._write_fd, select.POLLOUT):
            with suppress(BlockingIOError):  # the wait is repeated
                size += os.write(self._write_fd, memoryview(data)[size:])
        self._sent = data[:size]
        return size == len(data)

    def _wait(self, fd: int, event: int, timeout_s: float | None = None) -> bool:
        """Wait for `event` on `fd`. Return False if the command has ended."""
        poller = select.poll()
        poller.register(fd, event)
        poller.register(self._stop_read_fd, select.POLLIN)
        timeout_ms = None if timeout_s is None else timeout_s * 1000
        return self._stop_read_fd not in dict(poller.poll(timeout_ms))

    def _count_read_bytes(self) -> int:
        return len(self._sent) - streams.count_unread_bytes(self.fd)

    def _take_read_bytes(self) -> None:
        """Remove from the source what the command has read."""
        remaining = self._count_read_bytes()
        while remaining > 0 and streams.count_unread_bytes(self._source_fd):
            size = len(os.read(self._source_fd, remaining))
            self._sent = self._sent[size:]
            self._has_taken_input = True
            remaining -= size

    def _stop_and_explain_loss(self) -> str:
        os.write(self._stop_write_fd, b"\n")
        self._thread.join()
        was_cut_short = bool(self._failure) and not self.has_unread_input()
        if self._has_taken_input or not self._keeps_input:
            with suppress(OSError):  # another process has taken them
                self._peek()
                self._take_read_bytes()
        self.is_intact = not (self._has_taken_input or self._failure)
        for fd in (self.fd, self._stop_read_fd, self._stop_write_fd):
            os.close(fd)
        is_still_open = False
        if not self._has_ended:
            is_still_open = streams.has_reader(self._write_fd)
            os.close(self._write_fd)
        if was_cut_short:
            return f"The command may have missed part of the standard input: {self._failure}."
        if self._has_taken_input:
            return f"The command has read {_WAS_READ}"
        if is_still_open:
            return "The command left a process running, which gets no more of the standard input."
        return ""
