"""Anonymous network namespaces, which exist as long as a process or an open file refers to them.

Nothing is mounted and no interface is visible outside its namespace. The kernel therefore cleans up
however the tests are killed, and networks with the same addresses can coexist.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import select
import signal
import socket
import struct
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

TIMEOUT_S = 90
"""The timeout for anything that is certain to happen."""
NETMASK = "255.255.255.0"
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434
"""System calls that Python lacks if it was built for an old Linux, as conda-forge's is."""
QUEUE_PACKETS_MAX = 10_000
"""How many of a host's packets the kernel queues while the switch is busy."""
_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
_SIOCGIFFLAGS, _SIOCSIFFLAGS, _IFF_UP = 0x8913, 0x8914, 0x1
_SIOCSIFADDR, _SIOCSIFNETMASK, _SIOCSIFTXQLEN = 0x8916, 0x891C, 0x8943


class RefusedError(Exception):
    """This user may not create networks on this machine. The message says what was refused."""


@contextmanager
def _convert_os_error(description: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise RefusedError(f"{description}: {error.strerror}") from error


def unshare_network() -> None:
    """Move this process into a new network namespace, whose only interface is a down loopback.

    An unprivileged user first enters a new user namespace, mapped to itself. Raises `RefusedError`.
    """
    with _convert_os_error("no network namespace can be made"):
        try:
            os.unshare(os.CLONE_NEWNET)
        except PermissionError:
            user, group = os.geteuid(), os.getegid()
            os.unshare(os.CLONE_NEWUSER)
            _write_file("/proc/self/setgroups", "deny")
            _write_file("/proc/self/uid_map", f"{user} {user} 1")
            _write_file("/proc/self/gid_map", f"{group} {group} 1")
            os.unshare(os.CLONE_NEWNET)


def _write_file(path: str, text: str) -> None:
    with open(path, "w", encoding="ascii") as file:
        file.write(text)


def open_own_namespace() -> int:
    """Return a descriptor that keeps this process's network namespace alive."""
    return os.open("/proc/self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def create_tun_interface(address: str) -> int:
    """Create a TUN interface with an IPv4 address in this namespace, and bring loopback up.

    Returns the non-blocking descriptor for reading this host's IP packets and writing those
    addressed to it. Closing it removes the interface. Raises `RefusedError`.
    """
    with _convert_os_error("/dev/net/tun cannot be opened"):
        handle = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
    with _convert_os_error("no TUN interface can be made"):
        # Without TUNSETOFFLOAD, the kernel segments packets to the MTU and fills in checksums.
        fcntl.ioctl(
            handle, _TUNSETIFF, _pack_ifreq("net0", struct.pack("H", _IFF_TUN | _IFF_NO_PI))
        )
    _disable_ipv6()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        for request, value in (
            (_SIOCSIFADDR, _pack_sockaddr(address)),
            (_SIOCSIFNETMASK, _pack_sockaddr(NETMASK)),
        ):
            fcntl.ioctl(control, request, _pack_ifreq("net0", value))
        with suppress(PermissionError):  # in a user namespace, the kernel's default of 500 remains
            length = struct.pack("i", QUEUE_PACKETS_MAX)
            fcntl.ioctl(control, _SIOCSIFTXQLEN, _pack_ifreq("net0", length))
        for name in ("lo", "net0"):
            before = fcntl.ioctl(control, _SIOCGIFFLAGS, _pack_ifreq(name, b""))
            (flags,) = struct.unpack_from("H", before, 16)
            fcntl.ioctl(
                control, _SIOCSIFFLAGS, _pack_ifreq(name, struct.pack("H", flags | _IFF_UP))
            )
    return handle


def _disable_ipv6() -> None:
    """Give the interface no link-local address, because the switch would not forward its packets.

    Nothing needs to be done if the kernel has no IPv6 or /proc/sys is read-only.
    """
    with suppress(OSError):
        _write_file("/proc/sys/net/ipv6/conf/net0/disable_ipv6", "1")


def _pack_ifreq(name: str, value: bytes) -> bytes:
    """Pack a `struct ifreq`."""
    return struct.pack("16s24s", name.encode(), value)


def _pack_sockaddr(address: str) -> bytes:
    return struct.pack("HH4s", socket.AF_INET, 0, socket.inet_aton(address))


def get_process_namespace(pid: int) -> int | None:
    """Return the number of a process's network namespace, or None if it is not visible."""
    try:
        return os.stat(f"/proc/{pid}/ns/net").st_ino
    except OSError:  # it has exited or belongs to another user, so it is not ours
        return None


def processes_within(namespaces: Collection[int]) -> list[int]:
    """Return the ids of all processes in the given network namespaces, except zombies."""
    pids = [int(name) for name in os.listdir("/proc") if name.isdigit()]
    return [pid for pid in pids if get_process_namespace(pid) in namespaces]


def kill_namespace_processes(namespaces: Collection[int]) -> None:
    """Send SIGKILL to all processes in the given network namespaces until none remain.

    The caller must keep the namespaces open, because the kernel reuses their numbers. Raises
    `TimeoutError`.
    """
    deadline = time.monotonic() + TIMEOUT_S
    while pids := processes_within(namespaces):
        for pid in pids:
            if time.monotonic() > deadline:
                raise TimeoutError(f"processes {pids} do not end")
            _kill_process(pid, namespaces)


def open_process(pid: int) -> int:
    """Return a descriptor that stays with the process, and becomes readable when it exits."""
    return _call_kernel(_PIDFD_OPEN, pid, 0)


def _call_kernel(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result


def _kill_process(pid: int, namespaces: Collection[int]) -> None:
    try:
        handle = open_process(pid)
    except ProcessLookupError:
        return  # it has already exited
    try:
        # Check only now: the pid may have been reused, but the pidfd stays with this process.
        if get_process_namespace(pid) in namespaces:
            _call_kernel(_PIDFD_SEND_SIGNAL, handle, signal.SIGKILL, 0, 0)
            select.select([handle], [], [], TIMEOUT_S)
    except ProcessLookupError:
        pass  # it has already exited
    finally:
        os.close(handle)
