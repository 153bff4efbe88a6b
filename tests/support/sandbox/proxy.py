"""The sandbox's proxy on loopback, with names that only a table resolves."""

from __future__ import annotations

import socket

from waggle.isolation.sandbox.network.hosts import Destination


class Proxy:
    """A running proxy, with what it denied and looked up. Every name leads to loopback."""

    port = 0

    def __init__(self) -> None:
        self.denied: list[Destination] = []
        self.lookups: list[str] = []

    async def resolve(self, host: str) -> list[str]:
        self.lookups.append(host)
        if host.startswith("unknown."):
            raise socket.gaierror("no such name")
        return ["127.0.0.1"]

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port))

    def send(self, request: str) -> str:
        """Send `request`, and return everything up to the end of the connection."""
        with self.connect() as client, client.makefile("rb") as reader:
            client.sendall(request.encode())
            return reader.read().decode()

    def get(self, url: str) -> str:
        return self.send(f"GET {url} HTTP/1.1\r\nHost: other.test\r\n\r\n")

    def tunnel(self, authority: str) -> str:
        """Open a tunnel, and send a request through it without waiting."""
        return self.send(
            f"CONNECT {authority} HTTP/1.1\r\nHost: x\r\n\r\n"
            "GET /inner HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
        )
