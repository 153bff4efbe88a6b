"""A script that forwards this machine's local ports into a sandbox without network access.

    python ports.py 5432,6379 outside SANDBOX ... python ports.py 5432,6379 inside COMMAND ...

A socket belongs to the network namespace in which it was created. The inner process therefore
creates the listening sockets and passes them to the outer one, which accepts connections and relays
them to the same port on the host. The script does not import waggle, because it runs in sandboxes.
"""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import threading

CHANNEL_FD_VARIABLE = "WAGGLE_PORTS"
"""Tells the inner process the file descriptor over which to pass its sockets."""
HOST = "127.0.0.1"
_CHUNK_BYTES = 64 * 1024


def run_sandbox_and_forward_ports(ports: list[int], command: list[str]) -> int:
    """Start a sandbox, forward its ports until it exits, and return its exit status."""
    host_end, sandbox_end = socket.socketpair()
    with host_end:
        with sandbox_end:
            env = {**os.environ, CHANNEL_FD_VARIABLE: str(sandbox_end.fileno())}
            sandbox = subprocess.Popen(command, env=env, pass_fds=[sandbox_end.fileno()])
        _, listener_fds, _, _ = socket.recv_fds(host_end, 1, len(ports))
    for port, fd in zip(ports, listener_fds, strict=False):  # empty if the sandbox did not start
        listener = socket.socket(fileno=fd)
        threading.Thread(target=_forward_connections, args=(listener, port), daemon=True).start()
    return sandbox.wait()


def listen_on_ports_and_exec(ports: list[int], command: list[str]) -> None:
    """Listen on `ports`, pass the sockets to the host side, and exec `command`."""
    listeners = [socket.create_server((HOST, port)) for port in ports]
    with socket.socket(fileno=int(os.environ.pop(CHANNEL_FD_VARIABLE))) as channel:
        socket.send_fds(channel, [b"."], [listener.fileno() for listener in listeners])
    for listener in listeners:
        listener.close()
    try:
        os.execvp(command[0], command)  # noqa: S606
    except OSError as error:
        sys.exit(f"cannot start {command[0]}: {error.strerror}")


def _forward_connections(listener: socket.socket, port: int) -> None:
    while True:
        client, _ = listener.accept()
        try:
            service = socket.create_connection((HOST, port))
        except OSError:  # nothing listens on the host port, so close the connection
            client.close()
            continue
        for source, sink in ((client, service), (service, client)):
            threading.Thread(target=_relay_stream, args=(source, sink), daemon=True).start()


def _relay_stream(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):  # one side closed the connection
        while chunk := source.recv(_CHUNK_BYTES):
            sink.sendall(chunk)
        sink.shutdown(socket.SHUT_WR)


if __name__ == "__main__":
    _, port_list, side, *command_argv = sys.argv
    requested_ports = [int(number) for number in port_list.split(",")]
    if side == "inside":
        listen_on_ports_and_exec(requested_ports, command_argv)
    status = run_sandbox_and_forward_ports(requested_ports, command_argv)
    sys.exit(status if status >= 0 else 128 - status)
