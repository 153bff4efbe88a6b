"""Finding and killing the processes that a program left behind, without a PID namespace.

A daemon leaves its parent, process group and session, so it is recognized by what it inherited:

- A variable. macOS hides the environment of its own programs, and `env -i` clears it.
- An open marker file. Python and Node.js close it in the programs that they start.
- Its ancestry, if it or an ancestor was seen among the program's descendants.

Each of these proves descent. A name or a working directory does not, so neither is used.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator

import psutil

PID_FILE_VARIABLE = "WAGGLE_PROCESS"
"""Passes the path of a program's PID file to it and to all its descendants."""
MARKER_FD_MIN = 100
"""Scripts reuse low descriptors, and a program that merely reads the marker gets a low one."""
KILL_ROUNDS_MAX = 10
"""How often the search is repeated, because a process may fork just before it is killed."""


def get_marker_path(pid_file: str) -> str:
    """Return the empty file that the program of `pid_file` and its descendants hold open."""
    return f"{pid_file}.marker"


@contextlib.contextmanager
def open_marker(pid_file: str) -> Iterator[int]:
    """Create the marker file, and yield a read-only descriptor for the program to inherit."""
    import fcntl  # imported lazily, so that `--help` works on Windows

    with contextlib.ExitStack() as stack:
        low_fd = os.open(get_marker_path(pid_file), os.O_RDONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        stack.callback(os.close, low_fd)
        fd = fcntl.fcntl(low_fd, fcntl.F_DUPFD_CLOEXEC, MARKER_FD_MIN)
        stack.callback(os.close, fd)
        yield fd


def add_descendants(ancestors: Iterable[psutil.Process]) -> set[psutil.Process]:
    """Return those of `ancestors` that still exist, and all their descendants."""
    found: set[psutil.Process] = set()
    for ancestor in sorted(ancestors, key=lambda process: process.pid):
        with contextlib.suppress(psutil.Error):  # it has exited
            if ancestor not in found and ancestor.is_running():  # false if its PID was reused
                found.update((ancestor, *ancestor.children(recursive=True)))
    return found


def kill_strays(pid_file: str, seen: Iterable[psutil.Process] = ()) -> bool:
    """Kill what remains of the program of `pid_file`, and return whether anything did.

    `seen` are processes that were its descendants at some time.
    """
    marker = get_marker_path(pid_file)
    marker_path = os.path.realpath(marker) if os.path.exists(marker) else None
    known, killed = set(seen), set[psutil.Process]()
    for _ in range(KILL_ROUNDS_MAX):
        known.update(
            process
            for process in _iter_other_processes()
            if read_environ(process).get(PID_FILE_VARIABLE) == pid_file
            or _holds_marker(process, marker_path)
        )
        strays = {process for process in add_descendants(known) if process.pid != os.getpid()}
        if strays <= killed:
            break
        for process in strays - killed:
            with contextlib.suppress(psutil.Error):  # it has exited, or now runs as another user
                process.kill()
        killed |= strays
    return bool(killed)


def _iter_other_processes() -> Iterator[psutil.Process]:
    """Yield every process but this one. `psutil.process_iter` would cache reused PIDs."""
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error):  # it has exited
            if pid != os.getpid():
                yield psutil.Process(pid)


def _holds_marker(process: psutil.Process, marker_path: str | None) -> bool:
    try:
        # Any child of this process holds all its descriptors between fork and exec.
        return (
            marker_path is not None
            and process.uids().real == os.getuid()
            and process.ppid() != os.getpid()
            and any(
                file.fd >= MARKER_FD_MIN and file.path == marker_path
                for file in process.open_files()
            )
        )
    except psutil.Error, OSError:
        return False  # it has exited, or does not allow inspection


def read_environ(process: psutil.Process) -> dict[str, str]:
    """Return the variables of `process`, or none if it has exited or is another user's."""
    try:
        return process.environ()
    except psutil.Error, OSError:
        return {}
