"""Ports for the servers that tests and benchmarks start as other processes."""

from __future__ import annotations

import socket

LOOPBACK = "127.0.0.1"
RESERVABLE_PORTS = range(28_000, 32_000)
"""Below the ports that the kernel hands out, which start at 32768 on Linux and 49152 on macOS."""


def reserve_port() -> int:
    """Return a TCP port on which nothing listens, and that stays this process's until it exits.

    A port that the kernel has chosen would not do: once the probe is closed, the kernel can give it
    to any other server or connection before the server that it was meant for has started.
    """
    for port in RESERVABLE_PORTS:
        with socket.socket(type=socket.SOCK_DGRAM) as claim, socket.socket() as probe:
            try:
                # The UDP port of the same number is the lock between test processes.
                claim.bind((LOOPBACK, port))
                probe.bind((LOOPBACK, port))
            except OSError:
                continue
            claim.detach()
            return port
    raise RuntimeError(f"every port in {RESERVABLE_PORTS} is in use")
