"""The agent's side of the broker (broker/server.py): forward a command and print the response.

An agent in a race runs `waggle` hundreds of times an hour, so this module imports almost nothing.
It even avoids the standard `socket` module, which takes longer to import than the call takes.

A request is its length (4 bytes), then the working directory and the arguments, separated by NUL. A
response is the exit status (1 byte), the lengths of stdout and stderr (4 bytes each), then both
streams. For `mcp`, an empty response is followed by MCP messages. For `lock`, the response holds
the fencing token, the input mode and the command, which runs on this side; the broker holds the
lock while the connection is open.
"""

from __future__ import annotations

import os
from _socket import AF_UNIX, SHUT_WR, socket

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

HEADER_BYTES = 9
REQUEST_BYTES_MAX = 1024 * 1024
"""The maximum size of a request, including the working directory."""
RUN_LOCALLY = 255
"""The status that tells the client to run the command itself: it is outside the race's tree."""


def forward_to_broker(socket_path: str, argv: Sequence[str]) -> int | None:
    """Run a command through the broker. Return its exit status, or None to run it locally."""
    data = b"\0".join([os.fsencode(_get_cwd()), *map(os.fsencode, argv)])
    if len(data) > REQUEST_BYTES_MAX:
        size_message = (
            f"the command was not run, because it is {len(data)} bytes long, and the limit is "
            f"{REQUEST_BYTES_MAX}"
        )
        return _report_failure(
            "limit", size_message, "Shorten the command, and run it again.", argv
        )
    connection = socket(AF_UNIX)
    try:
        connection.connect(socket_path)
    except OSError as error:
        message = (
            "the command was not run, because waggle cannot connect to the race that started this "
            f"agent: {error.strerror}"
        )
        return _report_failure("environment", message, "If the race has ended, stop working.", argv)
    try:
        connection.sendall(len(data).to_bytes(4) + data)
        status, stdout, stderr = _read_response(connection)
    except OSError, EOFError:
        message = "the race that started this agent ended before it responded to this command"
        return _report_failure(
            "in_doubt",
            message,
            "Run `waggle prime` to check whether the command took effect. Use --key to make a "
            "write safe to repeat.",
            argv,
        )
    if status == RUN_LOCALLY:
        return None
    has_lock = argv[:1] == ["lock"] and b"\0" in stdout
    if status == 0 and (has_lock or argv[:1] == ["mcp"]):
        return (
            _pass_input_and_run_under_lock(connection, *stdout.split(b"\0"))
            if has_lock
            else _relay_stdio(connection)
        )
    _write_all(1, stdout)
    _write_all(2, stderr)
    return status


def _get_cwd() -> str:
    try:
        return os.getcwd()
    except FileNotFoundError:
        return ""  # the directory was deleted; the command itself reports that


def _read_response(connection: socket) -> tuple[int, bytes, bytes]:
    """Read a complete response, or raise EOFError if it was cut short."""
    header = _receive_exactly(connection, HEADER_BYTES)
    stdout = _receive_exactly(connection, int.from_bytes(header[1:5]))
    return header[0], stdout, _receive_exactly(connection, int.from_bytes(header[5:9]))


def _receive_exactly(connection: socket, size: int) -> bytes:
    chunks = []
    while size:
        chunk = connection.recv(min(size, 1 << 20))
        if not chunk:
            raise EOFError
        chunks.append(chunk)
        size -= len(chunk)
    return b"".join(chunks)


def _write_all(fd: int, data: bytes) -> None:
    try:
        while data:
            data = data[os.write(fd, data) :]
    except BrokenPipeError:
        return  # the reader closed the pipe (`| head`), which is not an error


def _relay_stdio(connection: socket) -> int:
    """Relay bytes between stdio and the broker until either side closes."""
    import threading

    def relay_stdin() -> None:
        try:
            while data := os.read(0, 1 << 16):
                connection.sendall(data)
            connection.shutdown(SHUT_WR)
        except OSError:
            return  # the broker closed; the loop below sees that and exits

    threading.Thread(target=relay_stdin, daemon=True).start()
    try:
        while data := connection.recv(1 << 16):
            _write_all(1, data)
    except OSError as error:
        message = f"the race closed the connection: {error.strerror}"
        hint = (
            f"Messages are limited to {REQUEST_BYTES_MAX} bytes. Run `waggle prime` to check that "
            "the race is still running."
        )
        return _report_failure("environment", message, hint, ())
    return 0


def _pass_input_and_run_under_lock(
    connection: socket, fence: bytes, input_mode: bytes, *command: bytes
) -> int:
    from typing import cast

    from waggle.base.utils.shared_input import InputMode, hand_over_input

    def warn(message: str) -> None:
        _write_all(2, f"waggle: warning: {message}\n".encode())

    with hand_over_input(0, cast("InputMode", input_mode.decode()), warn) as stdin_fd:
        return _run_under_lock(connection, fence, command, stdin_fd)


def _run_under_lock(
    connection: socket, fence: bytes, command: Sequence[bytes], stdin_fd: int
) -> int:
    """Run a command while the broker holds a lock for it, and kill it if the lock is lost.

    The command inherits the connection, so the lock is held until it exits even if this process is
    killed.
    """
    import subprocess
    import threading
    from contextlib import suppress

    from waggle.base.utils.process import terminate_process
    from waggle.base.utils.signals import defer_interrupts

    lost = stopped = False
    process: subprocess.Popen[bytes] | None = None

    def kill_on_lock_loss(command: subprocess.Popen[bytes]) -> None:
        nonlocal lost
        with suppress(OSError):  # an error means the same as a closed connection
            connection.recv(1)
        if command.poll() is None:
            lost = True
            command.kill()

    environ = {**os.environb, b"WAGGLE_FENCE": fence}
    try:
        with defer_interrupts():
            process = subprocess.Popen(
                command, env=environ, stdin=stdin_fd, pass_fds=[connection.fileno()]
            )
            watcher = threading.Thread(target=kill_on_lock_loss, args=(process,))
            watcher.start()
        status = process.wait()
    except OSError as error:
        message = f"cannot start {os.fsdecode(command[0])}: {error.strerror}"
        return _report_failure("not_run", message, "Check its name and PATH.", ())
    except KeyboardInterrupt:
        stopped = True
        if process is not None:
            terminate_process(process)
    connection.shutdown(SHUT_WR)
    if process is not None:
        watcher.join()  # the broker has now released the lock
    if stopped:
        message = (
            "waggle was interrupted, so it stopped the command that held the lock, which may be "
            "unfinished"
        )
        return _report_failure(
            "interrupted", message, "Check how far the command got, then take the lock again.", ()
        )
    if lost:
        message = "the lock was lost, so the command that held it was killed"
        return _report_failure(
            "undecided", message, "Check how far the command got, then take the lock again.", ()
        )
    return status if status >= 0 else 128 - status


def _report_failure(code: str, message: str, next_step: str, argv: Sequence[str]) -> int:
    from waggle.base.errors import WaggleError
    from waggle.interfaces.cli.main import report_error

    return report_error(WaggleError(code, message, next_step), as_json="--json" in argv)
