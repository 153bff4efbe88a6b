"""A script that runs Redis such that it accepts clients with any password, or with none.

    python redis_relay.py PORT HOSTS COMMAND ...

Without a password, Redis refuses `AUTH PASSWORD` but accepts `AUTH default PASSWORD`. So COMMAND
listens on a socket beside this script, and a relay on PORT adds that user to a client's login. The
script does not import waggle, because it runs in sandboxes.
"""

from __future__ import annotations

import contextlib
import io
import os
import re
import resource
import select
import socket
import sys
from threading import Thread

_SOCKET = "redis.sock"
"""A relative path, because the absolute one may be too long for a socket."""


def read_login(requests: io.BufferedReader) -> bytes:
    """Read the start of a client's first command, and name the user if it is a login."""
    start = b""
    for expected in (b"*2\r\n", b"$4\r\n", b"AUTH\r\n"):
        line = requests.readline()
        start += line
        if line.upper() != expected:
            return re.sub(rb"(?i)\AAUTH (?=\S+\s*\Z)", b"AUTH default ", start)  # the inline form
    return b"*3\r\n$4\r\nAUTH\r\n$7\r\ndefault\r\n"


def relay_requests(client: socket.socket, server: socket.socket) -> None:
    """Pass on what `client` sends, and its end."""
    with contextlib.suppress(OSError), client.makefile("rb") as requests:  # one side has left
        server.sendall(read_login(requests))
        while data := requests.read1():
            server.sendall(data)
    with contextlib.suppress(OSError):  # it is closed already
        server.shutdown(socket.SHUT_WR)


def serve_client(client: socket.socket) -> None:
    """Connect `client` to Redis until either ends the connection."""
    with client, socket.socket(socket.AF_UNIX) as server:
        with contextlib.suppress(OSError):  # one side has left
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            server.connect(_SOCKET)
            Thread(target=relay_requests, args=(client, server)).start()
            while data := server.recv(io.DEFAULT_BUFFER_SIZE):
                client.sendall(data)
        with contextlib.suppress(OSError):  # it is closed already
            client.shutdown(socket.SHUT_RDWR)


def main(port: int, hosts: str, command: list[str]) -> None:
    """Become `command`, with the relay as a child that ends with its process group."""
    os.chdir(os.path.dirname(__file__))
    listeners = [socket.create_server(("127.0.0.1", port))]
    if "::1" in hosts:
        with contextlib.suppress(OSError):  # this machine has no IPv6
            listeners.append(socket.create_server(("::1", port), family=socket.AF_INET6))
    if os.fork():
        os.execv(command[0], [*command, "--port", "0", "--unixsocket", _SOCKET])  # noqa: S606
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(ValueError):  # macOS may not grant its hard limit
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    while True:
        for listener in select.select(listeners, [], [])[0]:
            with contextlib.suppress(ConnectionError):  # the client has left already
                Thread(target=serve_client, args=(listener.accept()[0],)).start()


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], sys.argv[3:])
