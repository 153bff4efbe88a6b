"""Validate the Raft row with a real cluster of etcd, which can host waggle's ledger.

Five members run on this machine. The kernel (`ss`) counts the packets between them, and idle
traffic is subtracted. Then the members are killed one by one, starting with the leader.
"""

from __future__ import annotations

import http.client
import json
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count, pairwise
from pathlib import Path
from typing import Any

from msgspec import Struct
from tests.support.ports import reserve_port

from bench.speed.timing import report_progress
from waggle.base.errors import WaggleError
from waggle.core.ledger.etcd_backend import EtcdLedger

MEMBERS = 5
WRITES = 400
IDLE_S = 5.0
START_S = 20.0
_SENT = re.compile(r"data_segs_out:(\d+)")


class Raft(Struct, frozen=True, kw_only=True):
    """Measurements of a real cluster."""

    members: int
    packets: float
    """Packets between members for each write."""
    killed: int
    """The largest number of killed members with which writes still succeeded."""
    leader_s: float
    """The time from killing the leader to the next successful write."""


class Cluster:
    """An etcd cluster with one process for each member."""

    def __init__(self, directory: Path, size: int) -> None:
        self.clients, self.peers = ([reserve_port() for _ in range(size)] for _ in range(2))
        names = [f"m{number}=http://127.0.0.1:{port}" for number, port in enumerate(self.peers)]
        self.members = [
            self._start_member(directory / str(number), number, ",".join(names))
            for number in range(size)
        ]
        self._numbers = count()
        hosts = ",".join(f"127.0.0.1:{port}" for port in self.clients)
        self.ledger = EtcdLedger(f"etcd://{hosts}/bet", "main", {})

    def _start_member(
        self, directory: Path, number: int, initial_cluster: str
    ) -> subprocess.Popen[bytes]:
        client, peer = (f"http://127.0.0.1:{ports[number]}" for ports in (self.clients, self.peers))
        argv = (
            "etcd",
            f"--name=m{number}",
            f"--data-dir={directory}",
            f"--initial-cluster={initial_cluster}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
        )
        return subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def initialize_ledger(self) -> None:
        """Wait until a leader is elected, and initialize a ledger."""
        deadline = time.monotonic() + START_S
        while True:
            try:
                self.ledger.initialize({})
            except WaggleError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.2)
            else:
                return

    def write_keys(self, times: int = 1) -> None:
        """Write new keys sequentially."""
        for _ in range(times):
            self.ledger.put(f"key-{next(self._numbers)}", b"value", None)

    def find_leader(self) -> int:
        """Return the number of the leading member."""
        ids = dict[str, int]()
        for number, port in enumerate(self.clients):
            status = _fetch_status(port)
            ids[status["header"]["member_id"]] = number
        return ids[status["leader"]]

    def count_sent_packets(self) -> int:
        """Return the number of data packets that members have sent to each other."""
        completed = subprocess.run(["ss", "-tniH"], capture_output=True, text=True, check=True)
        lines, total = completed.stdout.splitlines(), 0
        for line, details in pairwise(lines):
            ports = {int(word.rpartition(":")[2]) for word in line.split()[3:5] if line[0] != "\t"}
            if ports & {*self.peers} and (match := _SENT.search(details)):
                total += int(match[1])
        return total

    def kill_member(self, number: int) -> None:
        """Kill a member, as if its machine had crashed."""
        os.kill(self.members[number].pid, signal.SIGKILL)

    def stop(self) -> None:
        """Kill all members."""
        for member in self.members:
            os.kill(member.pid, signal.SIGKILL)
            member.wait()


def _fetch_status(port: int) -> dict[str, Any]:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
    connection.request("POST", "/v3/maintenance/status", "{}")
    status: dict[str, Any] = json.loads(connection.getresponse().read())
    connection.close()
    return status


@contextmanager
def run_cluster(directory: Path, size: int) -> Iterator[Cluster]:
    """Run a cluster for the duration of the context."""
    cluster = Cluster(directory, size)
    try:
        cluster.initialize_ledger()
        yield cluster
    finally:
        cluster.stop()


def measure_raft(directory: Path, members: int = MEMBERS, writes: int = WRITES) -> Raft:
    """Measure the packets per write and the number of failures that the cluster tolerates."""
    with run_cluster(directory, members) as cluster:
        cluster.write_keys(10)
        before, began = cluster.count_sent_packets(), time.monotonic()
        time.sleep(IDLE_S)
        idle = (cluster.count_sent_packets() - before) / (time.monotonic() - began)
        before, began = cluster.count_sent_packets(), time.monotonic()
        cluster.write_keys(writes)
        packets = cluster.count_sent_packets() - before - idle * (time.monotonic() - began)
        first = cluster.find_leader()
        cluster.kill_member(first)
        began = time.monotonic()
        leader_s, killed = 0.0, 1
        with suppress(WaggleError):
            for number in (member for member in range(members) if member != first):
                while True:
                    try:
                        cluster.write_keys()
                        break
                    except WaggleError:
                        if time.monotonic() > began + START_S:
                            raise
                leader_s = leader_s or time.monotonic() - began
                cluster.kill_member(number)
                killed, began = killed + 1, time.monotonic()
    result = Raft(
        members=members, packets=round(packets / writes, 1), killed=killed - 1,
        leader_s=round(leader_s, 1),
    )  # fmt: skip
    report_progress(f"{result}")
    return result
