"""Hosts in network namespaces, connected by links with delay, random loss and partitions.

    with network(3, delay_ms=5, loss=0.02, seed=7) as net:
        a, b, c = net.hosts
        server = a.start(["git", "daemon", f"--listen={a.address}", ...])
        net.partition({a, b}, {c})
        b.run(["git", "push", ...])
        net.heal()

The hosts share this machine's files and nothing else. They can reach each other but not the
internet. Unix sockets with a path bypass the network, so give every host its own directory for
them. Only IPv4 is supported.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from itertools import combinations, product
from pathlib import Path
from typing import Any

import pytest
from tests.support.network.namespaces import TIMEOUT_S, kill_namespace_processes
from tests.support.network.switch import HOSTS_MAX

ROOT = str(Path(__file__).resolve().parents[3])
LINKS = "links cut"
NetworkFactory = Callable[..., AbstractContextManager["Network"]]
"""Takes the same arguments as `network`."""


def wait_until(description: str, condition: Callable[[], bool]) -> None:
    """Poll until a condition holds."""
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for: {description}"
        time.sleep(0.005)


class Host:
    """One machine on the simulated network."""

    def __init__(self, address: str, handle: int, user: Sequence[str]) -> None:
        self.address = address
        """Its IPv4 address, which the other hosts can reach."""
        self.handle = handle
        """A descriptor that keeps its network namespace alive, so that its number is not reused."""
        self._enter = ["nsenter", *user, f"--net=/proc/{os.getpid()}/fd/{handle}", "--"]
        self._started: list[subprocess.Popen[Any]] = []

    def __repr__(self) -> str:
        return f"Host({self.address})"

    @property
    def namespace(self) -> int:
        """The number of its network namespace, as `/proc/PID/ns/net` shows it."""
        return os.fstat(self.handle).st_ino

    def start(self, argv: Sequence[str], **popen: Any) -> subprocess.Popen[Any]:
        """Start a program on this host, passing `popen` to `subprocess.Popen`.

        The returned `pid` is the program's own. It runs in its own session, so that the tests
        handle Ctrl-C.
        """
        popen.setdefault("start_new_session", True)
        process = subprocess.Popen([*self._enter, *argv], **popen)
        self._started.append(process)
        return process

    def run(
        self,
        argv: Sequence[str],
        *,
        timeout_s: float = TIMEOUT_S,
        **popen: Any,
    ) -> subprocess.CompletedProcess[str]:
        """Run a program on this host and return its status and output.

        On a timeout, the program is killed and `subprocess.TimeoutExpired` is raised.
        """
        popen.setdefault("stdin", subprocess.DEVNULL)
        streams = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        process = self.start(argv, **(streams | popen))
        try:
            out, err = process.communicate(timeout=timeout_s)
        finally:
            self._kill_and_reap(process)
        return subprocess.CompletedProcess(argv, process.returncode, out, err)

    def kill(self) -> None:
        """Send SIGKILL to all processes on this host and wait until they have exited.

        The host's kernel keeps running and still sends buffered data, as after any SIGKILL.
        """
        for process in list(self._started):
            self._kill_and_reap(process)
        kill_namespace_processes({self.namespace})

    def close(self) -> None:
        """Kill all processes on this host and release its namespace."""
        self.kill()
        os.close(self.handle)

    def _kill_and_reap(self, process: subprocess.Popen[Any]) -> None:
        process.kill()
        process.wait()
        for pipe in (process.stdin, process.stdout, process.stderr):
            if pipe is not None:
                with suppress(BrokenPipeError):  # it died before reading all its input
                    pipe.close()
        self._started.remove(process)


class Network:
    """Hosts and the link between each pair of them."""

    def __init__(self, switch: subprocess.Popen[str], hosts: tuple[Host, ...]) -> None:
        self.hosts = hosts
        self.switch = switch
        """The process that forwards the packets."""
        self._cut: set[frozenset[Host]] = set()
        self._cuts = 0

    def cut(self, first: Host, second: Host) -> None:
        """Cut the link between two hosts in both directions, including packets in flight."""
        self.partition({first}, {second})

    def reconnect(self, first: Host, second: Host) -> None:
        """Restore the link between two hosts."""
        self._set_cut_links(self._cut - {frozenset((first, second))})

    def partition(self, *groups: Collection[Host], after: int = 0) -> None:
        """Cut all links between the groups, and leave the other links as they are.

        With `after`, the cut happens once that many more packets were forwarded between any hosts.
        Any cut or repair before then replaces it.
        """
        pairs = [pair for group_pair in combinations(groups, 2) for pair in product(*group_pair)]
        assert all(first is not second for first, second in pairs), "a host is in two groups"
        self._set_cut_links(self._cut | {frozenset(pair) for pair in pairs}, after)

    def heal(self) -> None:
        """Restore all links."""
        self._set_cut_links(set())

    def counts(self) -> Counter[str]:
        """Count the links cut so far, and the packets by outcome (see switch.py)."""
        return Counter({LINKS: self._cuts, **_query_switch(self.switch, "null")})

    def _set_cut_links(self, cut: set[frozenset[Host]], after: int = 0) -> None:
        """Send the switch the set of cut links, and wait for its acknowledgement."""
        pairs = [[number for number, host in enumerate(self.hosts) if host in link] for link in cut]
        _query_switch(self.switch, json.dumps({"cut": pairs, "after": after}))
        self._cuts += len(cut - self._cut)
        self._cut = cut


def _query_switch(switch: subprocess.Popen[str], command: str | None) -> dict[str, Any]:
    """Send the switch a command, if any, and return its response. Raises `RuntimeError`."""
    assert switch.stdin is not None
    assert switch.stdout is not None
    try:
        if command is not None:
            switch.stdin.write(command + "\n")
            switch.stdin.flush()
        answer: dict[str, Any] = json.loads(switch.stdout.readline())
    except (BrokenPipeError, json.JSONDecodeError) as error:
        raise RuntimeError(f"the switch exited with status {switch.wait()}") from error
    return answer


@contextmanager
def network(count: int, *, delay_ms: float = 0, loss: float = 0, seed: int) -> Iterator[Network]:
    """Yield a network of `count` hosts, with a one-way delay and a packet loss rate.

    The same seed loses the same packets of each link, counted from its first. On exit, all
    processes on the hosts are killed. The test is skipped, with the reason, if the machine forbids
    namespaces. Raises `RuntimeError` if the switch died.
    """
    assert 0 < count <= HOSTS_MAX
    if sys.platform != "linux" or shutil.which("nsenter") is None:
        pytest.skip("hosts in network namespaces need Linux and nsenter (util-linux)")
    print(f"network: {count} hosts, delay {delay_ms} ms, loss {loss}, seed {seed}")  # noqa: T201
    switch = subprocess.Popen(
        [sys.executable, "-m", "tests.support.network.switch"]
        + [str(value) for value in (count, delay_ms / 1000, loss, seed)],
        cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True,
    )  # fmt: skip
    hosts: tuple[Host, ...] = ()
    try:
        hosts = _open_hosts(switch.pid, _query_switch(switch, None))
        net = Network(switch, hosts)
        yield net
        net.counts()
    finally:
        _shut_down(switch, hosts)


def _open_hosts(switch: int, announcement: Mapping[str, Any]) -> tuple[Host, ...]:
    if "refused" in announcement:
        hint = "; run the tests as root" if os.geteuid() else ""
        pytest.skip(f"no hosts in network namespaces here: {announcement['refused']}{hint}")
    user = (
        ["--preserve-credentials", f"--user=/proc/{switch}/ns/user"] if announcement["user"] else []
    )
    return tuple(
        Host(
            address, os.open(f"/proc/{switch}/fd/{namespace_fd}", os.O_RDONLY | os.O_CLOEXEC), user
        )
        for address, namespace_fd in announcement["hosts"]
    )


def _shut_down(switch: subprocess.Popen[str], hosts: Sequence[Host]) -> None:
    """Kill the hosts' processes, even if the switch, which would also do so, is dead."""
    try:
        for host in hosts:
            host.close()
        switch.communicate(timeout=TIMEOUT_S)
    finally:
        switch.kill()
        switch.wait()
