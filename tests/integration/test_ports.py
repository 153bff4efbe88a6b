"""A port that a test has reserved is not given to anybody else before its server starts."""

from __future__ import annotations

import socket
import subprocess
import sys
from pathlib import Path

from tests.support.ports import LOOPBACK, RESERVABLE_PORTS, reserve_port

ROOT = Path(__file__).resolve().parents[2]


def test_no_other_test_gets_a_reserved_port_that_is_still_unused() -> None:
    own = {reserve_port(), reserve_port()}
    script = "from tests.support.ports import reserve_port; print(reserve_port())"
    other = int(subprocess.check_output([sys.executable, "-c", script], cwd=ROOT))
    assert len({*own, other}) == 3


def test_server_can_listen_on_a_reserved_port() -> None:
    address = (LOOPBACK, reserve_port())
    with socket.create_server(address) as server, socket.create_connection(address) as client:
        assert client.getpeername() == server.getsockname()


def test_kernel_hands_out_no_port_that_can_be_reserved() -> None:
    for _ in range(200):
        with socket.create_server((LOOPBACK, 0)) as server:
            assert server.getsockname()[1] not in RESERVABLE_PORTS
