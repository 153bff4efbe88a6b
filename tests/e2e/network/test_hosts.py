"""Hosts in network namespaces have real delay, loss and partitions, and leave nothing behind."""

from __future__ import annotations

import hashlib
import json
import os
import select
import signal
import subprocess
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from tests.support.network.hosts import LINKS, ROOT, Host, Network, NetworkFactory, wait_until
from tests.support.network.namespaces import TIMEOUT_S, open_process, processes_within
from tests.support.network.strays import begin_stray
from tests.support.network.switch import CUT, DELAYED, FORWARDED, LOST

_ECHO_SCRIPT = os.path.join(ROOT, "tests", "support", "network", "echo.py")
BURST = 100
"""The number of datagrams that fit in a socket's buffer, so that the host drops none."""


class EchoClient:
    """A host that runs tests/support/network/echo.py, and the events that it has printed so far."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.events: list[list[Any]] = []
        self._buffer = b""
        self._process = host.start(
            [sys.executable, _ECHO_SCRIPT, host.address],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        wait_until("the talker", lambda: bool(self.list_events("ready")))

        wait_until("the talker", lambda: bool(self.list_events("ready")))

    def _read_events(self) -> None:
        """Read the events that are available."""
        assert self._process.stdout
        pipe = self._process.stdout.fileno()
        while select.select([pipe], [], [], 0)[0]:
            data = os.read(pipe, 1 << 16)
            assert data, "the echo process exited"
            *lines, self._buffer = (self._buffer + data).split(b"\n")
            self.events += map(json.loads, lines)

    def _send_command(self, *command: object) -> None:
        assert self._process.stdin
        self._process.stdin.write(json.dumps(command).encode() + b"\n")
        self._process.stdin.flush()

    def list_events(self, kind: str) -> list[list[Any]]:
        """Return the events of one kind."""
        self._read_events()
        return [event for event in self.events if event[0] == kind]

    def list_numbers(self, kind: str) -> list[int]:
        return [event[1] for event in self.list_events(kind)]

    def send(self, to: str, first: int = 0, count: int = 1) -> None:
        self._send_command("send", to, first, count)

    def join(self, group: str) -> None:
        self._send_command("join", group)
        wait_until("joined", lambda: bool(self.list_events("joined")))

    def ping(self, second: EchoClient, number: int) -> None:
        """Send a request and wait for the response. The network must be lossless."""
        self.send(second.host.address, number)
        wait_until(f"answer {number}", lambda: number in self.list_numbers("answered"))


def send_burst(net: Network, sender: EchoClient, receiver: EchoClient, first: int) -> None:
    """Send a burst and wait until none of its packets is in flight."""
    sender.send(receiver.host.address, first, BURST)

    def is_settled() -> bool:
        counts, received = net.counts(), len(receiver.list_events("heard"))
        arrived = counts[FORWARDED] == received + len(sender.list_events("answered"))
        return arrived and counts[FORWARDED] + counts[LOST] == first + BURST + received

    wait_until(f"the burst from {first} to be over", is_settled)


def find_lost_numbers(
    networks: NetworkFactory, seed: int, loss: float, bursts: int
) -> Collection[int]:
    """Return the numbers of the datagrams that do not reach the other host."""
    with networks(2, loss=loss, seed=seed) as net:
        sender, receiver = map(EchoClient, net.hosts)
        for first in range(0, bursts * BURST, BURST):
            send_burst(net, sender, receiver, first)
        return set(range(bursts * BURST)) - set(receiver.list_numbers("heard"))


# --- Links ---------------------------------------------------------------------------------------


def test_round_trip_takes_at_least_twice_the_delay(networks: NetworkFactory) -> None:
    with networks(2, delay_ms=20) as net:
        first, second = map(EchoClient, net.hosts)
        for number in range(5):
            first.ping(second, number)
        assert min(seconds for _, _, seconds in first.list_events("answered")) >= 0.04
        assert +net.counts() == {FORWARDED: 10, DELAYED: 10}


def test_loss_rate_holds_and_the_seed_determines_the_lost_packets(networks: NetworkFactory) -> None:
    lost = find_lost_numbers(networks, 1, 0.1, 20)
    deviation = (2000 * 0.1 * 0.9) ** 0.5
    assert abs(len(lost) - 200) < 5 * deviation
    first = {number for number in lost if number < 5 * BURST}
    assert find_lost_numbers(networks, 1, 0.1, 5) == first
    assert find_lost_numbers(networks, 2, 0.1, 5) != first


SINK = """
import hashlib, socket
server = socket.create_server(("", 7001))
print("ready", flush=True)
with server.accept()[0].makefile("rb") as stream:
    print(hashlib.sha256(stream.read()).hexdigest())
"""
SOURCE = """
import socket, sys
socket.create_connection((sys.argv[1], 7001)).sendall(sys.stdin.buffer.read())
"""


def test_a_transfer_over_tcp_survives_loss(networks: NetworkFactory, tmp_path: Path) -> None:
    data = os.urandom(1_000_000)
    (tmp_path / "data").write_bytes(data)
    with networks(2, delay_ms=5, loss=0.02) as net, open(tmp_path / "data", "rb") as file:
        source, sink = net.hosts
        receiver = sink.start([sys.executable, "-c", SINK], stdout=subprocess.PIPE, text=True)
        assert receiver.stdout
        assert receiver.stdout.readline() == "ready\n"
        result = source.run([sys.executable, "-c", SOURCE, sink.address], stdin=file)
        assert result.returncode == 0, result.stderr
        assert receiver.stdout.read().strip() == hashlib.sha256(data).hexdigest()
        counts = net.counts()
        assert counts[LOST] > 0
        assert counts[FORWARDED] * 1500 > len(data)


def test_multicast_reaches_only_group_members(networks: NetworkFactory) -> None:
    with networks(3) as net:
        first, two, three = map(EchoClient, net.hosts)
        two.join("239.1.2.3")
        first.send("239.1.2.3", 1)
        wait_until("answer", lambda: first.list_numbers("answered") == [1])
        first.ping(three, 2)
        assert (two.list_numbers("heard"), three.list_numbers("heard")) == ([1], [2])


# --- Partitions ----------------------------------------------------------------------------------


def test_a_partition_stops_everything_and_healing_restores_it(networks: NetworkFactory) -> None:
    with networks(2) as net:
        first, second = map(EchoClient, net.hosts)
        first.ping(second, 1)
        net.partition({first.host}, {second.host})
        first.send(second.host.address, 2, 10)
        second.send(first.host.address, 2, 10)
        wait_until("packets at the cut", lambda: net.counts()[CUT] == 20)
        net.heal()
        first.ping(second, 3)
        second.ping(first, 4)
        assert (first.list_numbers("heard"), second.list_numbers("heard")) == ([4], [1, 3])
        counts = net.counts()
        assert (counts[LINKS], counts[CUT], counts[FORWARDED]) == (1, 20, 6)


def test_packet_in_flight_is_blocked_by_a_cut(networks: NetworkFactory) -> None:
    with networks(2, delay_ms=300) as net:
        first, second = map(EchoClient, net.hosts)
        first.send(second.host.address, 1)
        wait_until("a packet on its way", lambda: net.counts()[DELAYED] == 1)
        net.cut(first.host, second.host)
        wait_until("the packet at the cut", lambda: net.counts()[CUT] == 1)
        net.reconnect(first.host, second.host)
        first.ping(second, 2)
        assert second.list_numbers("heard") == [2]


def test_a_partition_can_wait_for_packets(networks: NetworkFactory) -> None:
    with networks(2) as net:
        first, second = map(EchoClient, net.hosts)
        net.partition({first.host}, {second.host}, after=3)
        first.ping(second, 1)
        first.send(second.host.address, 2)
        wait_until("an answer at the cut", lambda: net.counts()[CUT] == 1)
        assert (second.list_numbers("heard"), first.list_numbers("answered")) == ([1, 2], [1])
        net.partition({first.host}, {second.host}, after=3)
        net.heal()
        for number in range(3, 6):
            first.ping(second, number)


def test_one_of_three_hosts_can_be_isolated(networks: NetworkFactory) -> None:
    with networks(3) as net:
        first, two, three = map(EchoClient, net.hosts)
        net.partition({first.host, two.host}, {three.host})
        first.send(three.host.address, 1)
        three.send(two.host.address, 2)
        first.ping(two, 3)
        two.ping(first, 4)
        wait_until("packets at the cut", lambda: net.counts()[CUT] == 2)
        net.reconnect(first.host, three.host)
        three.ping(first, 5)
        three.send(two.host.address, 6)
        wait_until("a third packet at the cut", lambda: net.counts()[CUT] == 3)
        assert two.list_numbers("heard") == [3]
        assert three.list_numbers("heard") == []


def test_networks_side_by_side_do_not_mix(networks: NetworkFactory) -> None:
    with networks(2) as here, networks(2) as there:
        first, second, outsider = map(EchoClient, (*here.hosts, there.hosts[1]))
        assert outsider.host.address == second.host.address
        first.ping(second, 1)
        assert outsider.list_numbers("heard") == []


# --- Cleanup -------------------------------------------------------------------------------------


class NamespaceWatch:
    """Keeps namespaces open, so that their numbers are not reused, and finds their other users."""

    def __init__(self) -> None:
        self._handles: list[int] = []

    def add(self, handle: int) -> None:
        """Keep a namespace open through another descriptor."""
        self._handles.append(handle)

    def close(self) -> None:
        for handle in self._handles:
            os.close(handle)

    def list_other_users(self) -> list[str]:
        """Return the other processes, open files and mounts that keep the namespaces alive."""
        numbers = {os.fstat(handle).st_ino for handle in self._handles}
        assert len(numbers) == 2
        names = {f"net:[{number}]" for number in numbers}
        users = [f"process {pid}" for pid in processes_within(numbers)]
        own_links = {Path(f"/proc/{os.getpid()}/fd/{handle}") for handle in self._handles}
        for link in _list_open_files() - own_links:
            try:
                name = os.readlink(link)
            except OSError:  # it has been closed or belongs to another user
                continue
            if name in names:
                users.append(f"{link}: {name}")
        mounts = Path("/proc/self/mountinfo").read_text(encoding="utf-8")
        return users + [f"mount of {name}" for name in names if name in mounts]


def _list_open_files() -> set[Path]:
    """Return the descriptor links of all processes, some of which may exit meanwhile."""
    links: set[Path] = set()
    for directory in Path("/proc").glob("[0-9]*/fd"):
        with suppress(OSError):
            links.update(directory.iterdir())
    return links


@pytest.fixture
def watch() -> Iterator[NamespaceWatch]:
    watch = NamespaceWatch()
    yield watch
    watch.close()


class FailedError(Exception):
    """A test failed."""


def test_a_failed_test_leaves_nothing(networks: NetworkFactory, watch: NamespaceWatch) -> None:
    def test() -> None:
        with networks(2) as net:
            for host in net.hosts:
                watch.add(os.dup(host.handle))
                begin_stray(host)
            assert len(watch.list_other_users()) >= 2 * 4
            raise FailedError

    with pytest.raises(FailedError):
        test()
    assert watch.list_other_users() == []


def test_a_killed_switch_leaves_nothing_and_fails_the_test(
    networks: NetworkFactory, watch: NamespaceWatch
) -> None:
    def test() -> None:
        with networks(2) as net:
            for host in net.hosts:
                watch.add(os.dup(host.handle))
                begin_stray(host)
            net.switch.kill()

    with pytest.raises(RuntimeError, match="the switch exited with status -9"):
        test()
    assert watch.list_other_users() == []


def test_killing_a_host_leaves_the_others_running(networks: NetworkFactory) -> None:
    with networks(2) as net:
        first, second = net.hosts
        process, alive = begin_stray(first), begin_stray(second)
        first.kill()
        assert process.returncode == -signal.SIGKILL
        assert processes_within({first.namespace}) == []
        assert alive.poll() is None


OWNER = """
import json, os, time
from tests.support.network.hosts import network
from tests.support.network.namespaces import processes_within
from tests.support.network.strays import begin_stray
with network(2, seed=1) as net:
    begin_stray(net.hosts[0])
    inside = processes_within({net.hosts[0].namespace})
    held = [f"/proc/{os.getpid()}/fd/{host.handle}" for host in net.hosts]
    print(json.dumps([[net.switch.pid, *inside], held]), flush=True)
    while True:  # `signal.pause` would miss a signal that arrives just before it
        time.sleep(0.1)
"""


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
def test_any_fatal_signal_leaves_nothing(
    networks: NetworkFactory, watch: NamespaceWatch, number: int
) -> None:
    with networks(1):
        pass  # skips the test if namespaces are unavailable
    owner = subprocess.Popen(
        [sys.executable, "-c", OWNER], cwd=ROOT, text=True, start_new_session=True,
        stdout=subprocess.PIPE, stderr=subprocess.PIPE,
    )  # fmt: skip
    assert owner.stdout
    owner.stdout.readline()  # the seed
    pids, namespace_paths = json.loads(owner.stdout.readline())
    assert len(pids) >= 3
    running = [open_process(pid) for pid in pids]
    for path in namespace_paths:
        watch.add(os.open(path, os.O_RDONLY))
    os.killpg(owner.pid, number)
    owner.communicate(timeout=TIMEOUT_S)
    for process in running:
        assert select.select([process], [], [], TIMEOUT_S)[0], "a process did not exit"
        os.close(process)
    assert watch.list_other_users() == []


# --- Unsupported machines ------------------------------------------------------------------------

FORBIDDEN = """
echo 0 > /proc/sys/user/max_net_namespaces
exec "$@"
"""


def test_forbidden_namespaces_skip_the_test_with_a_reason(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD"
    )  # this suite's own settings name its plugins
    test = f"{__file__}::test_networks_side_by_side_do_not_mix"
    pytest_run = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-ra", test]
    pytest_run += ["--basetemp", str(tmp_path / "inner")]
    forbid = ["unshare", "--user", "--map-root-user", "sh", "-c", FORBIDDEN, "sh"]
    if subprocess.run([*forbid, "true"], capture_output=True, check=False).returncode:
        pytest.skip("nothing can be forbidden here: no user namespace can be made")
    result = subprocess.run([*forbid, *pytest_run], cwd=ROOT, capture_output=True, check=False)
    assert result.returncode == 0
    assert "1 skipped" in result.stdout.decode()
    assert (
        "no hosts in network namespaces here: no network namespace can be made"
        in result.stdout.decode()
    )
