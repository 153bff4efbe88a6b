"""Wake the store's sync daemon and workers after an append, so that they need not poll the disk.

Each of them listens on a loopback UDP socket and writes its port to a file in the store. After an
append is durable, the writer sends one datagram to each port. Sending never blocks or fails. The
datagram has no content; its receiver reads the journal, so a stray one is harmless.

No wake-up is lost as long as the receiver drains the socket before reading the journal, and reads
it once after creating the socket. Processes that share a store but not a loopback interface, such
as containers, cannot wake each other, so the receivers also poll occasionally.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

from waggle.base.errors import BusyError, WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.files import list_dir_if_present, read_file, write_private_file
from waggle.base.utils.sqlite import hold_lock

if TYPE_CHECKING:
    import socket

DATAGRAM_BYTES_MAX = 512
DRAIN_MAX = 1024
"""The most datagrams that one `drain` reads. If more are queued, the socket stays readable."""
DAEMON_LOCK_WAIT_MS = 500
"""How long a listener waits for its lock, which `is_lock_held` holds briefly."""
LOOPBACK = "127.0.0.1"
_PROGRAM_LOCK = "node-program"


def wake_daemon(store_dir: str) -> None:
    """Wake the store's sync daemon if there is one. This never blocks or raises."""
    path = local_files.DAEMON_PORT.get_path(store_dir)
    if os.access(path, os.F_OK):  # every append asks, and a failed `open` costs far more
        _wake_listener(path)


def wake_watchers(store_dir: str, skipped: str = "") -> None:
    """Wake the store's watchers, except the one named `skipped`. This never blocks or raises."""
    directory = local_files.WATCHER_PORT.get_dir(store_dir)
    with suppress(OSError):  # a watcher that misses the wake-up polls eventually
        for name in list_dir_if_present(directory):
            if name != skipped:
                _wake_listener(os.path.join(directory, name))


def _wake_listener(path: str) -> None:
    # The append is already durable, and a listener that misses the wake-up polls eventually.
    with suppress(OSError, ValueError, OverflowError):
        port = read_port(path)
        import socket  # imported lazily: most stores have no listener

        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.settimeout(0)
            sender.sendto(b"!", (LOOPBACK, port))


def read_port(path: str) -> int:
    """Return the port in a listener's file. Raise OSError or ValueError if there is none."""
    return int(read_file(path).partition(b" ")[0])


class WakeupListener:
    """A wake-up socket. Create and close it while holding the lock that goes with its file."""

    def __init__(self, store_dir: str, watcher: str = "", note: str = "") -> None:
        """Bind a port, and publish it with a `note`, as that of `watcher` or else the daemon.

        Raise OSError if binding fails, and `environment` if writing does.
        """
        import socket

        if watcher:
            self._path = local_files.WATCHER_PORT.get_path(store_dir, watcher)
        else:
            self._path = local_files.DAEMON_PORT.get_path(store_dir)
        self.socket: socket.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        try:
            self.socket.settimeout(0)
            self.socket.bind((LOOPBACK, 0))
            self.publish_note(note)
        except BaseException:
            self.socket.close()
            raise

    def publish_note(self, note: str) -> None:
        """Replace the note in this listener's file. Raise `environment` if that fails."""
        line = f"{self.socket.getsockname()[1]} {note}".strip()
        write_private_file(self._path, line)
        self._address_line = line.encode()

    def fileno(self) -> int:
        """Return the socket's descriptor, which becomes readable on a wake-up."""
        return self.socket.fileno()

    def drain(self) -> list[tuple[bytes, int]]:
        """Return the queued datagrams with their senders' ports, without blocking."""
        datagrams = []
        with suppress(OSError):  # the queue is empty, or else the socket stays readable
            for _ in range(DRAIN_MAX):
                data, (_, port) = self.socket.recvfrom(DATAGRAM_BYTES_MAX)
                datagrams.append((data, port))
        return datagrams

    def close(self) -> None:
        """Close the socket and delete the wake-up file unless another process has replaced it."""
        self.socket.close()
        with suppress(OSError):  # a leftover file only names a port that nobody listens on
            if read_file(self._path) == self._address_line:
                os.remove(self._path)


@contextmanager
def watch_store(store_dir: str, name: str) -> Iterator[WakeupListener]:
    """Yield a socket that hears of every new entry. No running watcher may have the same `name`.

    Raise as `WakeupListener` does.
    """
    with hold_lock(store_dir, _get_watcher_lock(name), DAEMON_LOCK_WAIT_MS):
        os.makedirs(local_files.WATCHER_PORT.get_dir(store_dir), mode=0o700, exist_ok=True)
        listener = WakeupListener(store_dir, name)
        try:
            yield listener
        finally:
            listener.close()


def read_watcher_notes(store_dir: str) -> list[bytes]:
    """Return the note of each watcher that is running. A killed one leaves its file behind."""
    directory = local_files.WATCHER_PORT.get_dir(store_dir)
    notes = []
    for name in sorted(list_dir_if_present(directory)):
        lock = _get_watcher_lock(name)
        # A temporary file has no lock, and must not get one by being tested.
        has_lock_file = local_files.LOCKS.exists(store_dir, lock)
        if has_lock_file and is_lock_held(store_dir, lock):
            with suppress(FileNotFoundError):  # it has just ended
                notes.append(read_file(os.path.join(directory, name)).partition(b" ")[2])
    return notes


def _get_watcher_lock(name: str) -> str:
    return f"bell-{name}"


@contextmanager
def hold_daemon_lock(store_dir: str, *, is_up: bool = False) -> Iterator[None]:
    """Hold the lock that makes this process the store's only sync daemon.

    `is_up` says whether the process is `waggle up`, rather than a program that only syncs. The lock
    is released if the process dies. Raise `busy` after DAEMON_LOCK_WAIT_MS if another process holds
    it, and `environment` if the store is not writable.
    """
    role = f"the sync daemon, which syncs {store_dir} in the background"
    with ExitStack() as stack:
        stack.enter_context(_hold_role(store_dir, "node", local_files.DAEMON_PID, role))
        if not is_up:
            stack.enter_context(hold_lock(store_dir, _PROGRAM_LOCK))
        yield


def hold_up_lock(store_dir: str) -> AbstractContextManager[None]:
    """Hold the lock that makes this process the store's only `up`; raise as `hold_daemon_lock`."""
    return _hold_role(store_dir, "up", local_files.UP_PID, f"`waggle up` for {store_dir}")


@contextmanager
def _hold_role(
    store_dir: str, lock: str, pid_file: local_files.LocalFile, role: str
) -> Iterator[None]:
    """Hold `lock` and write `pid_file`, or raise `busy` with the process that runs `role`."""
    path = pid_file.get_path(store_dir)
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(store_dir, lock, DAEMON_LOCK_WAIT_MS))
        except BusyError as error:
            raise _make_already_running_error(path, role) from error
        write_private_file(path, str(os.getpid()))
        try:
            yield
        finally:
            with suppress(OSError):  # harmless: the file is read only while the lock is held
                os.remove(path)


def _make_already_running_error(pid_path: str, role: str) -> WaggleError:
    try:
        holder = f"process {int(read_file(pid_path))}"
    except OSError, ValueError:
        holder = "another process"  # it has just started and has not written its pid yet
    return WaggleError(
        "busy",
        f"nothing was started, because {holder} is already running {role}",
        "All commands work while it is running. To run it here instead, stop that process first.",
    )


def is_daemon_running(store_dir: str) -> bool:
    """Return whether the store's sync daemon is running, in `waggle up` or in a program."""
    return is_lock_held(store_dir, "node")


def is_daemon_in_program(store_dir: str) -> bool:
    """Return whether the store's sync daemon is known to run in a program, which only syncs."""
    return is_lock_held(store_dir, _PROGRAM_LOCK)


def is_up_running(store_dir: str) -> bool:
    """Return whether `waggle up` is running, which also serves requests and starts routines."""
    if is_lock_held(store_dir, "up"):
        return True
    # Up to version 0.29, `up` holds only the daemon's lock.
    return is_daemon_running(store_dir) and not is_daemon_in_program(store_dir)


def is_lock_held(store_dir: str, name: str) -> bool:
    """Return whether a process holds the store's lock `name`."""
    try:
        with hold_lock(store_dir, name, wait_ms=0):
            return False
    except WaggleError as error:
        return error.code == "busy"  # on a full disk locking fails, but nobody holds the lock
