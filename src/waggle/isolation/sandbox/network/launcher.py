"""A script that leaves a command no way to the network but the proxy, or closes some ports to it.

    python launcher.py METHOD HANDOVER_SOCKET PORT,PORT... COMMAND ...

`listen` runs in a private network namespace. It listens on the ports there and sends the sockets to
waggle, which accepts their connections from outside. `unshare` first creates such a namespace.
`landlock` stays on this machine's network, and allows TCP connections only to the ports. `deny`
does the opposite, and allows them to every other port. The script does not import waggle, because
it runs in sandboxes.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import signal
import socket
import struct
import sys
from collections.abc import Iterable

_CLONE_NEWUSER, _CLONE_NEWNET = 0x10000000, 0x40000000
_SET_INTERFACE_FLAGS, _INTERFACE_UP = 0x8914, 1
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_RULE_NET_PORT, _CONNECT_TCP = 2, 1 << 1
_NO_NEW_PRIVILEGES = 38
_PORT_COUNT = 65536
LANDLOCK_TCP_MIN_ABI = 4
"""The first version of Landlock's ABI that has rules for TCP."""


@functools.cache
def _load_libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _call_libc(function: str, *args: object) -> int:
    result: int = getattr(_load_libc(), function)(*args)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def enter_private_network() -> None:
    """Move into a new network namespace. Its user namespace keeps even root from going back."""
    import fcntl  # imported lazily, so that `--help` works on Windows

    uid, gid = os.getuid(), os.getgid()
    _call_libc("unshare", _CLONE_NEWUSER | _CLONE_NEWNET)
    settings = {"setgroups": "deny", "uid_map": f"{uid} {uid} 1", "gid_map": f"{gid} {gid} 1"}
    for name, value in settings.items():
        with open(f"/proc/self/{name}", "w", encoding="ascii") as file:
            file.write(value)
    with socket.socket() as handle:
        fcntl.ioctl(handle, _SET_INTERFACE_FLAGS, struct.pack("16sH22x", b"lo", _INTERFACE_UP))


def hand_over_listeners(path: str, ports: list[int]) -> None:
    """Listen on `ports` and send the sockets to the Unix socket at `path`."""
    listeners = []
    for port in ports:
        with contextlib.suppress(PermissionError):  # a port below 1024 works through the proxy only
            listeners.append(socket.create_server(("127.0.0.1", port), backlog=socket.SOMAXCONN))
        with contextlib.suppress(OSError):  # the system has no IPv6
            listeners.append(socket.create_server(("::1", port), family=socket.AF_INET6))
    with socket.socket(socket.AF_UNIX) as channel:
        channel.connect(f"/proc/self/fd/{os.open(path, os.O_PATH)}")  # `path` may be too long
        socket.send_fds(channel, [b"."], [listener.fileno() for listener in listeners])


def restrict_tcp_ports(ports: Iterable[int]) -> None:
    """Allow this process and its descendants to open TCP connections only to `ports`."""
    rights = struct.pack("QQ", 0, _CONNECT_TCP)
    ruleset_fd = _call_libc("syscall", _CREATE_RULESET, rights, ctypes.c_size_t(len(rights)), 0)
    for port in ports:
        rule = struct.pack("QQ", _CONNECT_TCP, port)
        _call_libc("syscall", _ADD_RULE, ruleset_fd, _RULE_NET_PORT, rule, 0)
    _call_libc("prctl", _NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    _call_libc("syscall", _RESTRICT_SELF, ruleset_fd, 0)


def main(method: str, handover_socket: str, port_list: str, *command: str) -> None:
    """Restrict this process and exec `command`. If that fails, the command does not run."""
    ports = [int(port) for port in port_list.split(",") if port]
    try:
        if method == "unshare":
            enter_private_network()
        if method == "landlock":
            restrict_tcp_ports(ports)
        elif method == "deny":  # Landlock can only allow
            restrict_tcp_ports(set(range(_PORT_COUNT)).difference(ports))
        elif handover_socket:
            hand_over_listeners(handover_socket, ports)
    except OSError as error:
        sys.exit(f"cannot restrict the network: {error}")
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and exec keeps that
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execvp(command[0], command)  # noqa: S606
    except OSError as error:
        sys.exit(f"cannot start {command[0]}: {error.strerror}")


if __name__ == "__main__":
    main(*sys.argv[1:])
