"""Ports of this machine's loopback interface."""

from __future__ import annotations

import socket


def find_free_port() -> int:
    """Return a port on which nothing listens now. Another process may take it at any time."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return int(probe.getsockname()[1])
