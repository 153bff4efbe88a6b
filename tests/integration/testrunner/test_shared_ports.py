"""Without a private network, tests that need a fixed port still judge each candidate alone."""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.sandbox.copies import open_environment, run_tests, start_tests
from tests.support.sandbox.host import Host

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.strays import PID_FILE_VARIABLE
from waggle.testrunner.runs import shared_ports

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reserves a port as Linux allows")
SERVER = """
import socket, sys
server = socket.create_server(("127.0.0.1", {port}))
print("listening", flush=True)
open(sys.argv[1]).read()
"""
SERVE = f"{sys.executable} server.py"


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with socket.socket() as reservation:  # keeps other tests from being given the port
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        host = Host(tmp_path, as_root=True)
        host.commit({"server.py": SERVER.format(port=reservation.getsockname()[1])})
        yield host


@pytest.fixture
def agent_server(host: Host) -> Iterator[subprocess.Popen[bytes]]:
    """An agent's own run of the tests, which holds the port until its input is closed."""
    with subprocess.Popen(
        [sys.executable, host.repo_root / "server.py", "/dev/stdin"],
        env={PID_FILE_VARIABLE: f"{host.runs_dir}/agent.process"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as server:
        assert server.stdout
        assert server.stdout.readline() == b"listening\n"
        yield server


def test_runs_of_separate_races_take_turns(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    gate, is_waiting = host.directory / "gate", asyncio.Event()
    os.mkfifo(gate)
    monkeypatch.setattr(shared_ports, "log_debug", lambda *_: is_waiting.set())

    async def run_both() -> list[tuple[int, str]]:
        first = asyncio.create_task(start_tests(host, open_environment(host), f"{SERVE} {gate}"))
        with await asyncio.to_thread(gate.open, "wb"):
            command = f"{SERVE} /dev/null 2>/dev/null"
            second = asyncio.create_task(start_tests(host, open_environment(host), command, "two"))
            waiting = asyncio.create_task(is_waiting.wait())
            await asyncio.wait((second, waiting), return_when=asyncio.FIRST_COMPLETED)
        return [await first, await second]

    assert asyncio.run(run_both()) == [(0, "listening")] * 2


def test_run_is_repeated_when_an_agent_has_released_the_port(
    host: Host, agent_server: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_ports, "log_debug", lambda *_: agent_server.communicate())
    assert run_tests(host, f"{SERVE} /dev/null") == "listening"
    assert agent_server.returncode == 0


@pytest.mark.usefixtures("agent_server")
def test_candidate_is_not_failed_if_an_agent_keeps_the_port(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_ports, "PORT_WAIT_S", 0.01)
    with pytest.raises(WaggleError, match=r"no test result.*process \d+ on port"):
        run_tests(host, f"{SERVE} /dev/null")


@pytest.mark.usefixtures("agent_server")
def test_candidate_that_collides_with_itself_fails(host: Host) -> None:
    command = "echo 'EADDRINUSE: address already in use :::00000'; exit 1"
    assert asyncio.run(start_tests(host, open_environment(host), command))[0] == 1
