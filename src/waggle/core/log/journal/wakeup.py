"""Wake the store's sync daemon after an append in any process, so that it need not poll the disk.

The daemon listens on a loopback UDP socket and writes its port to a file in the store. After an
append is durable, the writer sends one datagram to that port. Sending never blocks or fails. The
datagram has no content; the daemon reads the journal, so a stray one is harmless.

No wake-up is lost as long as the daemon drains the socket before reading the journal, and reads it
once after creating the socket. Processes that share a store but not a loopback interface, such as
containers, cannot wake the daemon, so it also polls occasionally.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

from waggle.base.errors import BusyError, WaggleError
from waggle.base.utils.files import read_file, write_private_file
from waggle.base.utils.sqlite import hold_lock

if TYPE_CHECKING:
    import socket

WAKEUP_FILE = "bell"
PID_FILE = "node.pid"
DRAIN_MAX = 1024
"""The most datagrams that one `drain` reads. If more are queued, the socket stays readable."""
DAEMON_LOCK_WAIT_MS = 500
"""How long a daemon waits for its lock, which `is_daemon_running` holds briefly."""
_LOOPBACK = "127.0.0.1"


def wake_daemon(store_dir: str) -> None:
    """Wake the store's sync daemon if there is one. This never blocks or raises."""
    # The append is already durable, and any daemon that misses the wake-up polls eventually.
    with suppress(OSError, ValueError, OverflowError):
        _send_wakeup(read_file(os.path.join(store_dir, WAKEUP_FILE)))


def _send_wakeup(address_line: bytes) -> None:
    import socket  # imported lazily: most stores have no daemon

    port = address_line.partition(b" ")[0]  # an older daemon writes more
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.settimeout(0)
        sender.sendto(b"!", (_LOOPBACK, int(port)))


class WakeupListener:
    """The daemon's wake-up socket. Create and close it while holding the daemon lock."""

    def __init__(self, store_dir: str) -> None:
        """Bind a port and publish it. Raise OSError if binding fails, `environment` if writing."""
        import socket

        self._path = os.path.join(store_dir, WAKEUP_FILE)
        self.socket: socket.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        try:
            self.socket.settimeout(0)
            self.socket.bind((_LOOPBACK, 0))
            self._address_line = b"%d" % self.socket.getsockname()[1]
            write_private_file(self._path, self._address_line.decode())
        except BaseException:
            self.socket.close()
            raise

    def fileno(self) -> int:
        """Return the socket's descriptor, which becomes readable on a wake-up."""
        return self.socket.fileno()

    def drain(self) -> None:
        """Discard the queued datagrams without blocking."""
        with suppress(OSError):  # the queue is empty, or else the socket stays readable
            for _ in range(DRAIN_MAX):
                self.socket.recv(1)

    def close(self) -> None:
        """Close the socket and delete the wake-up file unless another daemon has replaced it."""
        self.socket.close()
        with suppress(OSError):  # a leftover file only names a port that nobody listens on
            if read_file(self._path) == self._address_line:
                os.remove(self._path)


@contextmanager
def hold_daemon_lock(store_dir: str) -> Iterator[None]:
    """Hold the lock that makes this process the store's only sync daemon.

    The lock is released if the process dies. Raise `busy` after DAEMON_LOCK_WAIT_MS if another
    process holds it, and `environment` if the store is not writable.
    """
    path = os.path.join(store_dir, PID_FILE)
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(store_dir, "node", DAEMON_LOCK_WAIT_MS))
        except BusyError as error:
            raise _make_daemon_running_error(store_dir, path) from error
        write_private_file(path, str(os.getpid()))
        try:
            yield
        finally:
            with suppress(OSError):  # harmless: the file is read only while the lock is held
                os.remove(path)


def _make_daemon_running_error(store_dir: str, path: str) -> WaggleError:
    try:
        holder = f"process {int(read_file(path))}"
    except (OSError, ValueError):
        holder = "another process"  # it has just started and has not written its pid yet
    return WaggleError(
        "busy",
        f"{holder} is already running the sync daemon for {store_dir}",
        "All commands work while it is running. To run the daemon here instead, stop that "
        "process first.",
    )


def is_daemon_running(store_dir: str) -> bool:
    """Return whether the store's sync daemon is running."""
    return is_lock_held(store_dir, "node")


def is_lock_held(store_dir: str, name: str) -> bool:
    """Return whether a process holds the store's lock `name`."""
    try:
        with hold_lock(store_dir, name, wait_ms=0):
            return False
    except WaggleError as error:
        return error.code == "busy"  # on a full disk locking fails, but nobody holds the lock
