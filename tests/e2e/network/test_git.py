"""How git itself behaves on a slow, lossy network that fails in the middle of a push."""

from __future__ import annotations

import os
import random
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.conftest import git
from tests.support.network.hosts import Host, Network, NetworkFactory, wait_until
from tests.support.network.namespaces import TIMEOUT_S, processes_within
from tests.support.network.switch import CUT, LOST

PACK_BYTES = 400_000
"""Large enough for the transfer to be interrupted."""


class Clone:
    """A clone on a host, which pushes its own ref and fetches all refs."""

    def __init__(self, host: Host, directory: Path, server: Host, rng: random.Random) -> None:
        self.host = host
        self.directory = directory
        self._remote = f"git://{server.address}/remote"
        self._push = self._build_git_argv(
            "push", "--quiet", self._remote, f"HEAD:refs/waggle/main/{directory.name}"
        )
        self._chance = rng
        directory.mkdir()
        git(directory, "init", "--quiet", "--initial-branch=main")

    def commit(self) -> None:
        """Commit a file that cannot be compressed."""
        (self.directory / "data").write_bytes(self._chance.randbytes(PACK_BYTES))
        git(self.directory, "add", "data")
        git(self.directory, "commit", "--quiet", "--message=data")

    def _build_git_argv(self, *args: str) -> list[str]:
        return ["git", "-C", str(self.directory), *args]

    def start_push(self) -> subprocess.Popen[Any]:
        return self.host.start(
            self._push,
            stdin=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
        )

    def push(self) -> None:
        result = self.host.run(self._push)
        assert result.returncode == 0, result.stderr

    def try_push(self) -> bool:
        """Push and return whether it succeeded. An abandoned earlier push may interfere."""
        result = self.host.run(self._push)
        assert result.returncode == 0 or "cannot lock ref" in result.stderr, result.stderr
        return result.returncode == 0

    def fetch(self) -> dict[str, str]:
        """Fetch all refs and return them."""
        spec = "+refs/waggle/*:refs/waggle-remote/*"
        result = self.host.run(
            self._build_git_argv("fetch", "--quiet", "--prune", self._remote, spec)
        )
        assert result.returncode == 0, result.stderr
        return read_refs(self.directory, "refs/waggle-remote")


def read_refs(directory: Path, prefix: str) -> dict[str, str]:
    """Return the refs under `prefix`, without the prefix."""
    rows = git(directory, "for-each-ref", "--format=%(refname) %(objectname)", prefix).split("\n")
    return dict(row.removeprefix(prefix).split(" ") for row in rows if row)


class Site:
    """A server with a bare repository on one host, and two clones on others."""

    def __init__(self, net: Network, directory: Path) -> None:
        self.net = net
        self.server, *others = net.hosts
        self.remote = directory / "remote"
        git(directory, "init", "--quiet", "--bare", str(self.remote))
        self._start_git_server(directory)
        rng = random.Random(1)
        self.first_clone, self.second_clone = (
            Clone(host, directory / name, self.server, rng)
            for host, name in zip(others, ("one", "two"), strict=True)
        )

    def _start_git_server(self, directory: Path) -> None:
        log = directory / "daemon.log"
        with log.open("wb") as file:
            self.server.start(
                [
                    *("git", "daemon", "--verbose", "--export-all", "--enable=receive-pack"),
                    *(
                        f"--listen={self.server.address}",
                        f"--base-path={directory}",
                        str(directory),
                    ),
                ],
                stdin=subprocess.DEVNULL,
                stderr=file,
            )
        wait_until("the daemon", lambda: "Ready to rumble" in log.read_text(encoding="utf-8"))
        self._idle = set(processes_within({self.server.namespace}))

    def list_serving_processes(self) -> set[int]:
        """Return the processes that are serving a clone."""
        return set(processes_within({self.server.namespace})) - self._idle

    def read_refs(self) -> dict[str, str]:
        return read_refs(self.remote, "refs/waggle")

    def isolate_first_clone(self, after: int = 0) -> None:
        """Cut the first clone off from the network."""
        self.net.partition(
            {self.first_clone.host}, {self.server, self.second_clone.host}, after=after
        )

    def assert_converged(self) -> None:
        """Assert that both clones see what the server has."""
        assert self.first_clone.fetch() == self.second_clone.fetch() == self.read_refs()


@pytest.fixture
def site(networks: NetworkFactory, tmp_path: Path) -> Iterator[Site]:
    with networks(3, delay_ms=5, loss=0.02) as net:
        yield Site(net, tmp_path)


def test_push_survives_a_partition_and_blocks_no_other_push(site: Site) -> None:
    site.first_clone.commit()
    site.second_clone.commit()
    site.isolate_first_clone(after=150)
    push = site.first_clone.start_push()
    wait_until("the push to be cut off", lambda: site.net.counts()[CUT] > 0)
    site.second_clone.push()
    assert site.second_clone.fetch() == site.read_refs()
    assert list(site.read_refs()) == ["/main/two"]
    assert push.poll() is None
    site.net.heal()
    _, stderr = push.communicate(timeout=TIMEOUT_S)
    assert push.returncode == 0, stderr
    assert list(site.read_refs()) == ["/main/one", "/main/two"]
    site.assert_converged()
    assert site.net.counts()[LOST] > 0


def test_abandoned_push_ends_eventually_and_undoes_nothing(site: Site) -> None:
    """The kernel later delivers the data that a killed push left in its buffers.

    That push may lock the ref during the next one, which then fails and must be repeated.
    """
    site.first_clone.commit()
    site.isolate_first_clone(after=150)
    site.first_clone.start_push()
    wait_until("the push to be cut off", lambda: site.net.counts()[CUT] > 0)
    site.first_clone.host.kill()
    site.first_clone.commit()
    assert site.read_refs() == {}
    site.net.heal()
    wait_until("the next push to be taken", site.first_clone.try_push)
    wait_until("the ghost to end", lambda: site.list_serving_processes() == set())
    assert site.read_refs() == {"/main/one": git(site.first_clone.directory, "rev-parse", "HEAD")}
    site.assert_converged()


HOOK = """#!/bin/sh
echo arrived >"$GIT_DIR/arrived"
read -r _ <"$GIT_DIR/go-on"
"""


def test_push_can_succeed_without_its_sender_learning_of_it(site: Site) -> None:
    hook, gate = site.remote / "hooks" / "pre-receive", site.remote / "go-on"
    os.mkfifo(gate)
    hook.write_text(HOOK, encoding="utf-8")
    hook.chmod(0o755)
    site.first_clone.commit()
    push = site.first_clone.start_push()
    wait_until("the push to arrive", (site.remote / "arrived").exists)
    site.isolate_first_clone()
    hook.unlink()
    with open(gate, "r+b", buffering=0) as gate_file:
        gate_file.write(b"go on\n")
        wait_until("the push to be taken in", lambda: list(site.read_refs()) == ["/main/one"])
    wait_until("the answer at the cut", lambda: site.net.counts()[CUT] > 0)
    assert push.poll() is None
    site.first_clone.host.kill()
    site.net.heal()
    site.first_clone.push()
    site.first_clone.commit()
    site.first_clone.push()
    site.assert_converged()
