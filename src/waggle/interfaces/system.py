"""The process environment: clock, randomness, working directory and stdout.

Only the interfaces use this module. Lower layers receive these as arguments.
"""

from __future__ import annotations

import os
import sys
import time
from typing import TYPE_CHECKING

from waggle.base.errors import ERROR_KINDS, WaggleError

if TYPE_CHECKING:
    from waggle.core.log.space import Runtime

OPEN_FILES_MIN = 1024
"""The limit on open files that waggle asks for, which is the default on Linux."""


def now_ms() -> int:
    """Return the wall-clock time in milliseconds since the Unix epoch."""
    return time.time_ns() // 1_000_000


def monotonic_s() -> float:
    return time.monotonic()


def sleep_s(seconds: float) -> None:
    time.sleep(seconds)


def format_current_time() -> str:
    return time.strftime("%H:%M:%S")


def require_supported_platform() -> None:
    """Raise `environment` on native Windows, which lacks process groups and inherited locks."""
    if sys.platform == "win32":
        raise WaggleError(
            "environment",
            "waggle does not run on native Windows; nothing was changed",
            "Install WSL2 with `wsl --install`, then install and run waggle inside it, with the "
            "repository on its Linux file system.",
        )


def raise_open_files_limit() -> None:
    """Raise macOS's limit of 256 open files, which a race or the sync daemon can exceed."""
    if sys.platform == "darwin":
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if 0 <= soft < OPEN_FILES_MIN:
            wanted = OPEN_FILES_MIN if hard == resource.RLIM_INFINITY else min(OPEN_FILES_MIN, hard)
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def create_runtime() -> Runtime:
    """Return the real clock and randomness. Every interface calls this before it does anything."""
    require_supported_platform()
    from waggle.core.log.space import Runtime  # imported lazily: the broker's client opens no space

    return Runtime(now_ms=now_ms, entropy=os.urandom)


def get_cwd() -> str:
    """Return the working directory, or raise `no_repository` if it has been deleted."""
    try:
        return os.getcwd()
    except FileNotFoundError as error:
        raise WaggleError(
            "no_repository",
            "the current directory has been deleted",
            "Change to a git repository, then repeat the command.",
        ) from error


def print_line(text: str) -> None:
    """Write a line to stdout and flush it.

    A write error does not stop the command, whose work is still useful. A closed pipe (`| head`) is
    ignored; `finalize_exit_status` reports any other error.
    """
    raw = text.encode(errors="replace") + b"\n"
    try:
        sys.stdout.flush()
        sys.stdout.buffer.write(raw)
        sys.stdout.buffer.flush()
    except OSError as error:
        devnull = os.open(os.devnull, os.O_WRONLY)
        os.dup2(devnull, sys.stdout.fileno())
        os.close(devnull)
        if not isinstance(error, BrokenPipeError):
            _output_errors.append(error)


_output_errors: list[OSError] = []


def finalize_exit_status(status: int) -> int:
    """Return `status`, changing success to `in_doubt` if the output could not be written."""
    if not _output_errors:
        return status
    message = (
        f"waggle: cannot write the output: {_output_errors[0].strerror}. The command may have "
        "completed."
    )
    sys.stderr.write(f"{message}\nFree some space, then run `waggle log` to see what was done.\n")
    return status or ERROR_KINDS["in_doubt"].status


def forward_output(stream: int, chunk: bytes) -> None:
    """Write a child process's output unchanged to stdout (`stream` 1) or stderr (2).

    A closed pipe (`| head`) is ignored, because the exit status must still be that of the child.
    """
    file = (sys.stdout if stream == 1 else sys.stderr).buffer
    try:
        file.write(chunk)
        file.flush()
    except BrokenPipeError:
        with open(os.devnull, "wb") as devnull:
            os.dup2(devnull.fileno(), file.fileno())
