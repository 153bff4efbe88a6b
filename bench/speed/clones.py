"""Fixtures for the sync benchmarks: clones of one project, bare remotes and peer processes."""

from __future__ import annotations

import asyncio
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from time import perf_counter
from typing import TYPE_CHECKING

from bench.speed import fixtures
from bench.speed.child import ROOT, read_child_line, wait_for_success
from waggle import system
from waggle.commands.device.init import initialize_store
from waggle.git.locate import find_repository
from waggle.git.remote import Remote
from waggle.git.transport import Transport
from waggle.space import LocalSpace
from waggle.sync.git_sync import Exchanged, GitSync
from waggle.sync.node import SyncDaemon

if TYPE_CHECKING:
    import zenoh

TIMEOUT_S = 600.0
"""The timeout for one git command against a remote."""
NEVER = 2**62
"""An entry count that no view reaches, so a peer that waits for it (peers.py) prints nothing."""
DISCOVERY_TIMEOUT_S = 60.0
"""How long sync daemons, or two plain Zenoh sessions, may take to discover each other."""


def create_clones(work_dir: Path, *names: str) -> list[Path]:
    """Create clones of a new project, each with a store and no remote."""
    seed = work_dir / "-".join(("seed", *names[:1]))
    seed.mkdir()
    fixtures.run_git(seed, "init", "--quiet")
    fixtures.run_git(seed, "commit", "--quiet", "--allow-empty", "--message", "begin")
    paths = []
    for name in names:
        fixtures.run_git(work_dir, "clone", "--quiet", str(seed), name)
        fixtures.run_git(work_dir / name, "remote", "remove", "origin")
        initialize_store(find_repository(str(work_dir / name), os.environ), system.create_runtime())
        paths.append(work_dir / name)
    return paths


def create_bare_remote(work_dir: Path, name: str) -> Remote:
    """Create a bare repository to use as a remote."""
    fixtures.run_git(work_dir, "init", "--quiet", "--bare", name)
    return build_remote(work_dir / name)


def build_remote(path: Path) -> Remote:
    """Return the `Remote` for the bare repository at `path`."""
    return Remote(name="hub", location=str(path), cache_key="hub", prefix="refs/waggle")


def sync_once(space: LocalSpace, with_remote: Remote) -> Exchanged:
    """Sync once; raise if it fails."""
    transport = Transport(space.repository.common_dir, os.environ, TIMEOUT_S)
    (exchanged,) = GitSync(space, transport).sync([with_remote]).remotes
    if exchanged.trouble is not None or exchanged.findings:
        raise RuntimeError(f"{exchanged.trouble} {exchanged.findings}")
    return exchanged


async def wait_for_peers(daemon: SyncDaemon, others: int) -> None:
    """Wait until a sync daemon sees `others` peers."""
    await asyncio.to_thread(
        _wait_for_discovery, lambda: len(daemon.peer.list_connected_replicas("main")) >= others
    )


def _wait_for_discovery(is_discovered: Callable[[], bool]) -> None:
    """Wait until `is_discovered()` holds, for at most DISCOVERY_TIMEOUT_S."""
    deadline = perf_counter() + DISCOVERY_TIMEOUT_S
    while not is_discovered():
        assert perf_counter() < deadline, "the peers did not discover each other"
        time.sleep(0.01)


@contextmanager
def shared_discovery_dir() -> Iterator[None]:
    """Let sync daemons started in this context, in any process, discover each other."""
    before = os.environ.get("XDG_RUNTIME_DIR")
    # Outside the work directory, because Unix socket paths must be short.
    with tempfile.TemporaryDirectory(prefix="wgb-") as directory:
        os.environ["XDG_RUNTIME_DIR"] = directory
        try:
            yield
        finally:
            if before is None:
                del os.environ["XDG_RUNTIME_DIR"]
            else:
                os.environ["XDG_RUNTIME_DIR"] = before


@contextmanager
def run_peers(*commands: Sequence[str]) -> Iterator[list[subprocess.Popen[str]]]:
    """Run modules of this package as concurrent processes for the duration of the context.

    Each command starts with a module's name. A process must exit successfully when its input ends.
    All are killed if anything fails.
    """
    processes: list[subprocess.Popen[str]] = []
    try:
        processes.extend(
            map(_start_peer, commands)
        )  # If one fails, the earlier ones are still killed.
        yield processes
        for process in processes:
            wait_for_success(process)
    finally:
        for process in processes:
            process.kill()  # a no-op if it has exited
            process.communicate()


def _start_peer(arguments: Sequence[str]) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-m", f"bench.speed.{arguments[0]}", *arguments[1:]],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


@contextmanager
def open_bare_session() -> Iterator[tuple[zenoh.Publisher, subprocess.Popen[str]]]:
    """Connect a plain Zenoh session to another process; yield a publisher and that process."""
    import zenoh

    with socket.create_server(("127.0.0.1", 0)) as probe:
        endpoint = f"tcp/127.0.0.1:{probe.getsockname()[1]}"
    config = zenoh.Config()
    config.insert_json5("listen/endpoints", json.dumps([endpoint]))
    config.insert_json5("scouting/multicast/enabled", "false")
    with zenoh.open(config) as session, run_peers(("bare_zenoh", endpoint)) as (process,):
        publisher = session.declare_publisher("bench")
        read_child_line(process)
        _wait_for_discovery(lambda: publisher.matching_status.matching)  # type: ignore[attr-defined]
        yield publisher, process
        publisher.undeclare()  # type: ignore[no-untyped-call]
