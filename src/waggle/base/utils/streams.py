"""What can be learned about a pipe or a socket without taking anything out of it."""

from __future__ import annotations

import array
import errno
import os
import select
import stat
import sys
from contextlib import ExitStack, suppress

from msgspec import Struct

PEEK_BYTES_MAX = 1024 * 1024
"""The capacity to which Linux lets any user enlarge a pipe."""
PROCESSES_DIR = "/proc"
_SPLICE_F_NONBLOCK = 2


class StreamState(Struct, frozen=True, kw_only=True):
    """What every system reveals about a pipe or a socket."""

    identity: tuple[int, int]
    unread_bytes: int
    has_ended: bool
    written_ns: int
    """When it was last written to, on systems that record that."""


def observe_stream(fd: int) -> StreamState:
    """Return the current state of the pipe or socket `fd`."""
    has_ended = has_hung_up(fd)  # first, so that the count cannot grow after it
    status = os.fstat(fd)
    return StreamState(
        identity=(status.st_dev, status.st_ino),
        unread_bytes=count_unread_bytes(fd),
        has_ended=has_ended,
        written_ns=status.st_mtime_ns,
    )


def may_have_lost_input(earlier: StreamState, current: StreamState) -> bool:
    """Return whether a command that began at `earlier` may have read part of `current`."""
    if earlier.identity != current.identity:
        return False
    if earlier.has_ended:
        return earlier.unread_bytes != current.unread_bytes
    # Its writer may have replaced what was read, so only an idle stream is known to be intact.
    return earlier.unread_bytes > 0 or earlier != current


def count_unread_bytes(fd: int) -> int:
    import fcntl  # Windows lacks these, and must still be able to print the help
    import termios

    count = array.array("i", [0])
    with suppress(OSError):  # a listening socket has no data
        fcntl.ioctl(fd, termios.FIONREAD, count)
    return count[0]


def has_hung_up(fd: int) -> bool:
    """Return whether the other end of `fd` is closed, even if data remains to be read."""
    return bool(_poll_now(fd, select.POLLIN) & select.POLLHUP)


def has_reader(write_fd: int) -> bool:
    """Return whether any process has the other end of the pipe `write_fd` open."""
    return not _poll_now(write_fd, select.POLLOUT) & (select.POLLERR | select.POLLHUP)


def _poll_now(fd: int, mask: int) -> int:
    poller = select.poll()
    poller.register(fd, mask)
    return sum(events for _, events in poller.poll(0))


# --- peeking -------------------------------------------------------------------------------------


class StreamContent(Struct, frozen=True, kw_only=True):
    """The bytes that wait in a pipe or a socket."""

    data: bytes
    has_ended: bool
    """Whether nothing follows them."""
    may_be_full: bool
    """Whether the writer may have to wait until some of them are taken out."""


def peek_stream(fd: int) -> StreamContent:
    """Return what waits in `fd`, and leave it there. Raise OSError if the system cannot do that."""
    if stat.S_ISSOCK(os.fstat(fd).st_mode):
        return _peek_socket(fd)
    return _peek_pipe(fd)


def _peek_socket(fd: int) -> StreamContent:
    import socket

    # A writer may shut down only its own direction, which only Linux reports.
    end_events = select.POLLHUP | getattr(select, "POLLRDHUP", 0)
    has_writer_ended = bool(_poll_now(fd, end_events) & end_events)
    with socket.socket(fileno=os.dup(fd)) as connection:
        if connection.type != socket.SOCK_STREAM:
            raise OSError(errno.EPROTOTYPE, os.strerror(errno.EPROTOTYPE))
        try:
            data = connection.recv(PEEK_BYTES_MAX, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except BlockingIOError:
            return StreamContent(data=b"", has_ended=False, may_be_full=False)
    has_ended = not data or (has_writer_ended and len(data) >= count_unread_bytes(fd))
    # The limit is on the writer's side, and depends on the sizes of its writes.
    return StreamContent(data=data, has_ended=has_ended, may_be_full=True)


def _peek_pipe(fd: int) -> StreamContent:
    if sys.platform != "linux":
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    import fcntl

    has_ended = has_hung_up(fd)  # first, so that no data can follow the copy
    capacity = fcntl.fcntl(fd, fcntl.F_GETPIPE_SZ)
    with ExitStack() as stack:
        read_fd, write_fd = os.pipe()
        stack.callback(os.close, read_fd)
        stack.callback(os.close, write_fd)
        fcntl.fcntl(write_fd, fcntl.F_SETPIPE_SZ, capacity)
        size = _tee(fd, write_fd, capacity)
        # A pipe is full when it has no free page, whatever it holds. The copy uses as many pages.
        is_full = not _poll_now(write_fd, select.POLLOUT)
        return StreamContent(data=os.read(read_fd, size), has_ended=has_ended, may_be_full=is_full)


def _tee(source_fd: int, target_fd: int, bytes_max: int) -> int:
    """Copy what is in one pipe to another with tee(2), which Python lacks. Return the size."""
    import ctypes

    tee = ctypes.CDLL(None, use_errno=True).tee
    tee.restype = ctypes.c_ssize_t
    size: int = tee(source_fd, target_fd, ctypes.c_size_t(bytes_max), _SPLICE_F_NONBLOCK)
    if size >= 0:
        return size
    error_number = ctypes.get_errno()
    if error_number == errno.EAGAIN:  # it is empty
        return 0
    raise OSError(error_number, os.strerror(error_number))


def enlarge_pipe(fd: int) -> bool:
    """Let `fd` hold `PEEK_BYTES_MAX`, and return whether that is more than before."""
    if sys.platform != "linux":
        return False
    import fcntl

    try:
        if fcntl.fcntl(fd, fcntl.F_GETPIPE_SZ) >= PEEK_BYTES_MAX:
            return False
        fcntl.fcntl(fd, fcntl.F_SETPIPE_SZ, PEEK_BYTES_MAX)
    except OSError:  # it is a socket, or the system has a lower limit
        return False
    return True


# --- other readers -------------------------------------------------------------------------------


def may_have_other_reader(fd: int) -> bool:
    """Return whether a process that started this one may read the stream `fd` afterwards.

    The shell of a `while read` loop has it open, and so do a script and a wrapper that never read
    it. Only a stream that none of them has open is known to be meant for this process alone.
    """
    status = os.fstat(fd)
    pid = os.getppid()
    try:
        if _is_open_for_reading(pid, status):
            return True
    except OSError:  # there is no /proc, or the parent belongs to another user
        return True
    # A wrapper may have closed its copy. The search ends at a process of another user.
    with suppress(OSError):
        while pid := _read_parent_pid(pid):
            if _is_open_for_reading(pid, status):
                return True
    return False


def _is_open_for_reading(pid: int, stream: os.stat_result) -> bool:
    directory = f"{PROCESSES_DIR}/{pid}/fd"
    for name in os.listdir(directory):
        with suppress(FileNotFoundError):  # it was closed in the meantime
            path = f"{directory}/{name}"
            # Both ends of a pipe are one file. The mode of the link says which end this is.
            if os.lstat(path).st_mode & stat.S_IRUSR and os.path.samestat(os.stat(path), stream):
                return True
    return False


def _read_parent_pid(pid: int) -> int:
    with open(f"{PROCESSES_DIR}/{pid}/stat", "rb") as file:
        fields_after_name = file.read().rpartition(b")")[2].split()
    return int(fields_after_name[1])
