"""A script that forwards ports of this machine into a sandbox that has a private network.

    python ports.py PAIRS outside SANDBOX ... python ports.py PAIRS inside COMMAND ...

PAIRS, such as `5432:49153,6379:6379`, gives each port in the sandbox and the port that it leads to.

A socket belongs to the network namespace in which it was created. The inner process therefore
creates the listening sockets and passes them to the outer one, which accepts connections and relays
them to the host. The script does not import waggle, because it runs in sandboxes.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterable, Mapping, Sequence

CHANNEL_FD_VARIABLE = "WAGGLE_FORWARDER_FD"
"""Tells the inner process the file descriptor over which to pass its sockets."""
_IPV4_HOST, _IPV6_HOST = "127.0.0.1", "::1"
_CHUNK_BYTES = 64 * 1024
_SET_PARENT_DEATH_SIGNAL = 1


def build_forwarder_argv(
    script_argv: Sequence[str], forwarded: Mapping[int, int], side: str
) -> tuple[str, ...]:
    """Return the command for one `side` of this script, or nothing if no port is `forwarded`."""
    pairs = ",".join(f"{inside}:{outside}" for inside, outside in forwarded.items())
    return (*script_argv, pairs, side) if pairs else ()


def run_sandbox_and_forward_ports(forwarded: Mapping[int, int], command: list[str]) -> int:
    """Start a sandbox, forward its ports until it exits, and return its exit status."""
    # The sandbox dies with this process. So this one must die with waggle, but outlast the signals
    # that ask the program to stop. Unlike ignoring a signal, a handler is not inherited.
    ctypes.CDLL(None).prctl(_SET_PARENT_DEATH_SIGNAL, signal.SIGKILL, 0, 0, 0)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    host_end, sandbox_end = socket.socketpair()
    with host_end:
        with sandbox_end:
            sandbox_end.set_inheritable(True)
            env = {**os.environ, CHANNEL_FD_VARIABLE: str(sandbox_end.fileno())}
            sandbox = subprocess.Popen(command, env=env, close_fds=False)
        _, listener_fds, _, _ = socket.recv_fds(host_end, 1, 2 * len(forwarded))
    for fd in listener_fds:  # empty if the sandbox did not start
        listener = socket.socket(fileno=fd)
        port = forwarded[listener.getsockname()[1]]
        threading.Thread(target=_forward_connections, args=(listener, port), daemon=True).start()
    return sandbox.wait()


def listen_on_ports_and_exec(ports: Iterable[int], command: list[str]) -> None:
    """Listen on `ports`, pass the sockets to the host side, and exec `command`."""
    listeners = []
    for port in ports:
        listeners.append(socket.create_server((_IPV4_HOST, port)))
        with contextlib.suppress(OSError):  # the system has no IPv6
            listeners.append(socket.create_server((_IPV6_HOST, port), family=socket.AF_INET6))
    with socket.socket(fileno=int(os.environ.pop(CHANNEL_FD_VARIABLE))) as channel:
        socket.send_fds(channel, [b"."], [listener.fileno() for listener in listeners])
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and exec keeps that
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execvp(command[0], command)  # noqa: S606
    except OSError as error:
        sys.exit(f"cannot start {command[0]}: {error.strerror}")


def connect_to_local_port(port: int, timeout_s: float | None = None) -> socket.socket:
    """Connect to `port` on localhost, over IPv4 or else IPv6. Raise OSError on failure."""
    try:
        return socket.create_connection((_IPV4_HOST, port), timeout_s)
    except OSError:
        return socket.create_connection((_IPV6_HOST, port), timeout_s)


def _forward_connections(listener: socket.socket, port: int) -> None:
    while True:
        client, _ = listener.accept()
        try:
            service = connect_to_local_port(port)
        except OSError:  # nothing listens on the host port, so close the connection
            client.close()
            continue
        for source, sink in ((client, service), (service, client)):
            threading.Thread(target=_relay_stream, args=(source, sink), daemon=True).start()


def _relay_stream(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):  # one side closed the connection
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while chunk := source.recv(_CHUNK_BYTES):
            sink.sendall(chunk)
    with contextlib.suppress(OSError):  # after a reset too, or the other side would wait for ever
        sink.shutdown(socket.SHUT_WR)


if __name__ == "__main__":
    _, pair_list, own_side, *command_argv = sys.argv
    split_pairs = (pair.split(":") for pair in pair_list.split(","))
    requested_ports = {int(inside): int(outside) for inside, outside in split_pairs}
    if own_side == "inside":
        listen_on_ports_and_exec(requested_ports, command_argv)
    status = run_sandbox_and_forward_ports(requested_ports, command_argv)
    sys.exit(status if status >= 0 else 128 - status)
