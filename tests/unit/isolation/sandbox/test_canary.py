"""The listener with which the canary finds out whether a sandbox can reach a local port."""

from __future__ import annotations

import select
import socket
from pathlib import Path

from waggle.isolation.sandbox.canary import _listen_on_loopback


def test_listener_notices_a_request_that_arrives_in_parts(tmp_path: Path) -> None:
    """git writes a packet's length and its content separately."""
    evidence, request = tmp_path / "connected", b"git-upload-pack /canary\0"
    with (
        _listen_on_loopback(str(evidence)) as port,
        socket.create_connection(("127.0.0.1", port)) as client,
    ):
        client.sendall(b"%04x" % (len(request) + 4))
        assert select.select([client], [], [], 0.1)[0] == [], "the listener hung up early"
        client.sendall(request)
        assert client.recv(1) == b""
        assert evidence.exists()


def test_listener_hangs_up_on_other_programs(tmp_path: Path) -> None:
    evidence = tmp_path / "connected"
    with (
        _listen_on_loopback(str(evidence)) as port,
        socket.create_connection(("127.0.0.1", port)) as client,
    ):
        client.sendall(b"GET / HTTP/1.1\r\n\r\n")
        assert client.recv(1) == b""
    assert not evidence.exists()
