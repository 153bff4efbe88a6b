"""What a program with services can reach in each backend. Every server is the test's own."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.sandbox.backends import Subject, subject
from tests.support.sandbox.web_server import WebServer, run_web_server

from waggle.base.utils.process import INTERRUPT_FIRST_ENV
from waggle.isolation.sandbox import backend, bubblewrap, process
from waggle.isolation.sandbox.base import SCRIPT_PYTHON, ProgramStart, Sandbox
from waggle.isolation.sandbox.network import confinement
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.policy import SandboxPolicy, SupervisorEndpoint
from waggle.isolation.sandbox.service_spec import Service, Services
from waggle.testrunner.runs import shared_ports

__all__ = ["subject"]

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs namespaces and Landlock")
PROBE = """
import http.client, sys
for authority in sys.argv[1:]:
    try:
        client = http.client.HTTPConnection(authority)
        client.request("GET", "/")
        print(client.getresponse().read().decode())
    except OSError:
        print("closed")
"""
OUTSIDE_SERVICE_PORT = 6379
"""Only used in private networks."""


@pytest.fixture(autouse=True)
def _omit_supervisor(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run programs directly, because these tests concern only the confinement."""
    monkeypatch.setattr(Sandbox, "build_supervisor_argv", lambda *_: ())
    monkeypatch.setattr(bubblewrap, "SUPERVISOR_SCRIPTS", ())


@pytest.fixture
def servers() -> Iterator[list[WebServer]]:
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(run_web_server()) for _ in range(3)]


def declare_service(port: int) -> Services:
    return Services(declared={"db": Service(kind="postgres", port=port)}, commit="")


def probe(
    machine: Subject, policy: SandboxPolicy, authorities: Sequence[str], *, network: bool
) -> list[str]:
    """Return what a program gets from each of `authorities`."""
    tree, sandbox = machine.check_out(), machine.sandbox.with_policy(policy)
    with NetworkGateway() as gateway:
        sandbox = gateway.open(sandbox, tree, {}) if network else sandbox
        argv = (*SCRIPT_PYTHON, "-c", PROBE, *authorities)
        start = sandbox.wrap_command(tree, argv, machine.host.env, network=network)
        return subprocess.check_output(start.argv, cwd=start.cwd, env=start.env, text=True).split()


def wrap_with_forwarder(machine: Subject, port: int, argv: Sequence[str]) -> ProgramStart:
    endpoint = SupervisorEndpoint(args=(), forwarded_ports={OUTSIDE_SERVICE_PORT: port})
    sandbox = machine.sandbox.with_policy(SandboxPolicy(supervisor=endpoint))
    return sandbox.wrap_command(machine.check_out(), argv, machine.host.env, network=False)


@pytest.mark.parametrize("subject", ["bubblewrap", "container"], indirect=True)
def test_private_network_leads_only_to_granted_ports_and_outside_services(
    subject: Subject,
    servers: list[WebServer],
) -> None:
    developer, granted, outside = servers
    policy = SandboxPolicy(
        ports=(developer.port, granted.port),
        services=declare_service(developer.port),
        supervisor=SupervisorEndpoint(
            args=(), forwarded_ports={OUTSIDE_SERVICE_PORT: outside.port}
        ),
    )
    authorities = [f"127.0.0.1:{server.port}" for server in servers]
    authorities.append(f"127.0.0.1:{OUTSIDE_SERVICE_PORT}")
    with contextlib.suppress(OSError):  # the system has no IPv6
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        authorities.append(f"[::1]:{OUTSIDE_SERVICE_PORT}")
    expected = ["closed", "hello", "closed", "hello", "hello"][: len(authorities)]
    for network in (True, False):
        assert probe(subject, policy, authorities, network=network) == expected
    assert len(outside.requests) == 2 * len(authorities[3:])


@pytest.mark.parametrize("subject", ["container", "seatbelt"], indirect=True)
def test_shared_network_denies_the_usual_port(
    subject: Subject,
    servers: list[WebServer],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(confinement, "find_working_method", lambda: "landlock")
    if not subject.sandbox.can_deny_ports:
        pytest.skip("this kernel has no Landlock rules for TCP")
    developer, own, _ = servers
    endpoint = SupervisorEndpoint(args=(), own_ports=(own.port,), denied_ports=(developer.port,))
    policy = SandboxPolicy(services=declare_service(developer.port), supervisor=endpoint)
    authorities = [f"127.0.0.1:{server.port}" for server in servers]
    for network in (True, False):
        assert probe(subject, policy, authorities, network=network) == ["closed", "hello", "hello"]
    if subject.capabilities.restricts_network:
        policy = replace(policy, allowed_hosts=(f"localhost:{developer.port}",))
        assert probe(subject, policy, authorities, network=True) == ["closed", "hello", "closed"]


@pytest.mark.parametrize("subject", ["bubblewrap"], indirect=True)
def test_program_behind_the_forwarder_can_stop_gracefully(
    subject: Subject,
    servers: list[WebServer],
    tmp_path: Path,
) -> None:
    code = (
        "import signal, sys\n"
        "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT, signal.SIGTERM])\n"
        "open('ready', 'w').close()\n"
        "signal.sigwait([signal.SIGINT]), signal.sigwait([signal.SIGTERM])\n"
        "sys.exit(7)"
    )
    ready = Path(subject.check_out().tree, "ready")
    os.mkfifo(ready)
    start = wrap_with_forwarder(subject, servers[0].port, (*SCRIPT_PYTHON, "-c", code))

    async def start_and_stop() -> int | None:
        started = await process.start_process(
            start.argv,
            cwd=start.cwd,
            env={**start.env, INTERRUPT_FIRST_ENV: "1"},
            stdin=b"",
            log_path=str(tmp_path / "log"),
            pid_file=str(tmp_path / "pid"),
        )
        await asyncio.to_thread(ready.read_bytes)
        await process.stop_process(started)
        return started.returncode

    assert asyncio.run(start_and_stop()) == 7


@pytest.mark.parametrize("subject", ["bubblewrap"], indirect=True)
def test_forwarder_passes_descriptors_on_and_dies_with_waggle(
    subject: Subject,
    servers: list[WebServer],
) -> None:
    ours, theirs = socket.socketpair()
    code = f"import os; os.write({theirs.fileno()}, b'.'); os.read({theirs.fileno()}, 1)"
    start = wrap_with_forwarder(subject, servers[0].port, (*SCRIPT_PYTHON, "-c", code))
    argv = ("sh", "-c", '"$@"; exit', "waggle", *start.argv)
    with (
        subprocess.Popen(argv, cwd=start.cwd, env=start.env, pass_fds=[theirs.fileno()]) as waggle,
        ours,
    ):
        theirs.close()
        ours.settimeout(60)
        assert ours.recv(1) == b"."
        waggle.kill()
        assert ours.recv(1) == b""


@pytest.mark.parametrize("subject", ["bubblewrap", "container"], indirect=True)
def test_runs_with_their_own_ports_take_turns_only_for_a_granted_port(
    subject: Subject,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    events: list[str] = []
    subject.host.env.pop("WAGGLE_RUN", None)
    monkeypatch.setattr(shared_ports, "log_debug", lambda *_: events.append("wait"))

    async def run_tests() -> None:
        await asyncio.sleep(0)  # lets the other run start

    async def run_twice(sandbox: Sandbox) -> None:
        await asyncio.gather(
            *(shared_ports.run_without_collisions(sandbox, run_tests, lambda _: ()) for _ in "12")
        )

    for ports, expected in (((), []), ((8025,), ["wait"])):
        policy = SandboxPolicy(ports=ports, services=declare_service(5432))
        sandbox = subject.sandbox.with_policy(policy)
        asyncio.run(run_twice(sandbox))
        assert events == expected
        assert ("only one runs at a time" in backend.describe_isolation(sandbox)) == bool(ports)
