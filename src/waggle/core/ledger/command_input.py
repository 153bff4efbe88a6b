"""The standard input of an effect's command, which outlives the caller that supplies it.

waggle never waits for a pipe or a socket. It cannot tell a slow writer from one that will never
write, but the command knows whether it needs input, and gets it as it arrives.
A command cannot tell the end of its input from the loss of it, however, and may succeed with half
of it. Each kind of input has its own guard against that:

    file      The command has its own position, so a retry or a `while read` loop loses nothing.
              On Linux, a pipe whose writer has already finished is copied to a file.
    pipe      The caller confirms that it was still running when the pipe ended. A retry is refused
              if an earlier attempt may have read from the same pipe. One that the caller may go
              on reading is copied as it grows; see base/utils/shared_input.py.
    terminal  The caller relays it, since the command must not read what is later typed for the
              shell. The input ends only if the caller confirms that the user ended it.
"""

from __future__ import annotations

import os
import select
import stat
import subprocess
import tempfile
from contextlib import ExitStack, suppress

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.files import remove_if_present, write_private_file
from waggle.base.utils.parsing import decode_json
from waggle.base.utils.process import start_daemon_thread
from waggle.base.utils.shared_input import DirectInput, InputMode, is_input_shared, open_input
from waggle.base.utils.streams import (
    StreamState,
    has_hung_up,
    may_have_lost_input,
    observe_stream,
    peek_stream,
)

CHUNK_BYTES = 65536
OWN_FDS_DIR = "/proc/self/fd"
"""Where Linux lets a process open its descriptors again. /dev/fd elsewhere only copies them."""
STATE_FILE = "input"
"""The file in an effect's directory that describes the pipe of its last attempt."""


class CommandInput(Struct, frozen=True, kw_only=True):
    """The descriptors that the runner inherits for the command's input."""

    fd: int
    stream_fd: int | None = None
    """The pipe or socket that `fd` is, or is a copy of."""
    confirmation_fd: int | None = None
    """Yields a byte once the caller has seen the input end, or nothing if the caller ends first."""
    terminal_writer_fd: int | None = None
    """A write end of the relayed input, which keeps it from ending together with the caller."""
    is_shared: bool = False
    """Whether `fd` is a stream that the caller may go on reading."""

    def list_fds(self) -> list[int]:
        fds = (self.fd, self.stream_fd, self.confirmation_fd, self.terminal_writer_fd)
        return [fd for fd in fds if fd is not None]


# --- caller ----------------------------------------------------------------------------------


class InputSupplier:
    """The caller's side of a command's input."""

    def __init__(self, source_fd: int | None, mode: InputMode = "auto") -> None:
        """Prepare to pass on `source_fd`, or nothing if it is None. Raise OSError on failure."""
        self._source_fd = None if mode == "withhold" else source_fd
        self._mode = mode
        self._own_fds = ExitStack()
        self._runner_fds = ExitStack()
        self._confirmation_fd: int | None = None
        self._relay_fd: int | None = None
        self.command_pid = 0
        """The process id of the command, once it has been started with this input."""
        self.input = self._open_input()

    def _open_input(self) -> CommandInput | None:
        import fcntl  # Windows lacks it, and must still be able to print the help

        source_fd = self._source_fd
        # `nohup` replaces a terminal with a descriptor that cannot be read.
        if source_fd is None or fcntl.fcntl(source_fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_WRONLY:
            return None
        if os.isatty(source_fd):
            read_fd, self._relay_fd = self._open_pipe()
            return CommandInput(
                fd=read_fd,
                confirmation_fd=self._open_confirmation(),
                terminal_writer_fd=self._hand_over(os.dup(self._relay_fd)),
            )
        mode = os.fstat(source_fd).st_mode
        if stat.S_ISREG(mode):
            return CommandInput(fd=self._hand_over(_reopen_file(source_fd)))
        if stat.S_ISFIFO(mode) and (copy_fd := _copy_ended_pipe(source_fd)) is not None:
            pipe_fd = self._hand_over(os.dup(source_fd))
            return CommandInput(fd=self._hand_over(copy_fd), stream_fd=pipe_fd)
        return self._share_stream(source_fd, mode)

    def _share_stream(self, source_fd: int, mode: int) -> CommandInput:
        fd = self._hand_over(os.dup(source_fd))
        is_shared = is_input_shared(source_fd, self._mode)
        if stat.S_ISFIFO(mode):
            return CommandInput(
                fd=fd, stream_fd=fd, confirmation_fd=self._open_confirmation(), is_shared=is_shared
            )
        if stat.S_ISSOCK(mode):
            return CommandInput(fd=fd, stream_fd=fd, is_shared=is_shared)
        return CommandInput(fd=fd)

    def _hand_over(self, fd: int) -> int:
        self._runner_fds.callback(os.close, fd)
        return fd

    def _open_pipe(self) -> tuple[int, int]:
        """Return a pipe's end for the runner, and this process's end."""
        read_fd, write_fd = os.pipe()
        self._own_fds.callback(os.close, write_fd)
        return self._hand_over(read_fd), write_fd

    def _open_confirmation(self) -> int:
        read_fd, self._confirmation_fd = self._open_pipe()
        return read_fd

    def describe_lost_terminal(self) -> str:
        """Return a sentence to append to the hint for an interrupted call, or ""."""
        if self._relay_fd is None or not self.command_pid:
            return ""
        return (
            " The command gets no more input from this terminal. If it is waiting for input, "
            f"stop it with `kill -- -{self.command_pid}`."
        )

    def close_runner_fds(self) -> None:
        """Close this process's copies of what the runner has inherited."""
        self._runner_fds.close()

    def close(self) -> None:
        self._runner_fds.close()
        self._own_fds.close()
        self._confirmation_fd = self._relay_fd = None

    def poll(self) -> None:
        """Relay what was typed, and confirm the end of the input. This does not wait for input."""
        if self._source_fd is None or self._confirmation_fd is None:
            return
        with suppress(BrokenPipeError):  # the runner has ended, and its report says how
            if self._relay_fd is None:
                has_ended = has_hung_up(self._source_fd)
            else:
                # Until the command runs, what is typed may be meant for the shell.
                is_running = self.command_pid > 0
                has_ended = is_running and _relay_terminal(self._source_fd, self._relay_fd)
            if has_ended:
                os.write(self._confirmation_fd, b"\n")
                self.close()


def _reopen_file(fd: int) -> int:
    """Return a descriptor for the rest of the file `fd` that does not share its position."""
    position = os.lseek(fd, 0, os.SEEK_CUR)
    try:
        reopened = os.open(f"{OWN_FDS_DIR}/{fd}", os.O_RDONLY)
    except OSError:  # there is no /proc, or another user has opened the file for us
        return _copy_file(fd, position)
    os.lseek(reopened, position, os.SEEK_SET)
    return reopened


def _copy_file(fd: int, position: int) -> int:
    with tempfile.TemporaryFile() as copy:
        while chunk := os.pread(fd, CHUNK_BYTES, position):
            position += copy.write(chunk)
        copy.seek(0)
        return os.dup(copy.fileno())


def _copy_ended_pipe(fd: int) -> int | None:
    """Return a file with the rest of the pipe `fd`, which keeps it; None if that is impossible."""
    if not has_hung_up(fd):
        return None
    try:
        content = peek_stream(fd)
    except OSError:  # only Linux can peek into a pipe
        return None
    with tempfile.TemporaryFile() as copy:
        copy.write(content.data)
        copy.seek(0)
        return os.dup(copy.fileno())


def _relay_terminal(terminal_fd: int, relay_fd: int) -> bool:
    """Copy the lines that have been typed, and return whether the user has ended the input."""
    # A terminal that is not this process's own has no foreground for it.
    with suppress(OSError):
        if os.tcgetpgrp(terminal_fd) != os.getpgrp():
            return False  # reading in the background would suspend this process
    while select.select([terminal_fd], [relay_fd], [], 0)[:2] == ([terminal_fd], [relay_fd]):
        try:
            line = os.read(terminal_fd, select.PIPE_BUF)
        except OSError:  # the terminal was closed
            return False
        if not line:
            return not has_hung_up(terminal_fd)  # Ctrl-D, unless the terminal was closed
        os.write(relay_fd, line)
    return False


# --- runner ----------------------------------------------------------------------------------


class InputGuard:
    """The runner's side of a command's input."""

    def __init__(self, command_input: CommandInput | None, state_path: str) -> None:
        """Guard `command_input`. `state_path` keeps the state of a pipe between attempts."""
        self._input = command_input
        self._state_path = state_path
        self._is_confirmed = False
        self._opened: DirectInput | None = None
        if command_input is not None and command_input.terminal_writer_fd is not None:
            start_daemon_thread(self._end_terminal_input_once_confirmed)

    @property
    def fd(self) -> int:
        """The command's standard input, for `Popen`, once the launch is recorded."""
        if self._opened is None:
            return subprocess.DEVNULL
        return self._opened.fd

    def require_intact(self) -> None:
        """Raise `not_run` if a pipe was cut off, or the last attempt may have read from it."""
        current = self._observe_stream()
        if current is None:
            return
        if self._has_ended_unconfirmed(current):
            raise WaggleError(
                "not_run",
                "the command's input may be incomplete, because `waggle once` was stopped before "
                "that input ended; nothing was run",
                "Repeat the whole pipeline.",
            )
        if not os.path.exists(self._state_path):
            return
        with open(self._state_path, "rb") as file:
            earlier = decode_json(file.read(), StreamState)
        if may_have_lost_input(earlier, current):
            raise WaggleError(
                "not_run",
                "the command's input may be incomplete, because an earlier attempt had the same "
                "pipe as its input and may have read from it; nothing was run",
                "Repeat the whole pipeline, or redirect the input from a file. If the command "
                "needs no input, pass --no-stdin.",
            )

    def record_launch(self) -> None:
        """Save the state of a pipe, and open the input for the command."""
        if state := self._observe_stream():
            write_private_file(self._state_path, msgspec.json.encode(state).decode())
        if self._input is not None:
            is_shared = self._input.is_shared
            self._opened = open_input(self._input.fd, is_shared=is_shared, keeps_input=True)

    def was_cut_off(self) -> bool:
        """Return whether the command may have read a pipe to an end that was not intended."""
        state = self._observe_stream()
        if state is None or self._opened is None or self._opened.has_unread_input():
            return False
        return self._has_ended_unconfirmed(state)

    def finish(self) -> str:
        """Close the input after the command. Return a warning if someone may have missed some."""
        if self._opened is None:
            return ""
        warning = self._opened.finish()
        if self._opened.is_intact:  # a retry gets all of it again
            remove_if_present(self._state_path)
        return warning

    def _has_ended_unconfirmed(self, state: StreamState) -> bool:
        """Return whether a pipe has ended, but not while the caller was running.

        Whatever stops the caller, such as Ctrl-C, usually stops the rest of its pipeline too.
        """
        needs_confirmation = self._input is not None and self._input.confirmation_fd is not None
        return needs_confirmation and state.has_ended and not self._wait_for_confirmation()

    def _observe_stream(self) -> StreamState | None:
        if self._input is None or self._input.stream_fd is None:
            return None
        return observe_stream(self._input.stream_fd)

    def _wait_for_confirmation(self) -> bool:
        """Wait until the caller has seen the input end, and return False if it exits first."""
        if self._input is None or self._input.confirmation_fd is None:
            return False
        if not self._is_confirmed:
            self._is_confirmed = bool(os.read(self._input.confirmation_fd, 1))
        return self._is_confirmed

    def _end_terminal_input_once_confirmed(self) -> None:
        writer_fd = self._input and self._input.terminal_writer_fd
        if writer_fd and self._wait_for_confirmation():
            os.close(writer_fd)
