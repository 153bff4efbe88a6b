"""Simulates many agents sending heartbeats on syncing devices, and measures what remains in git.

The clock is simulated, so a day takes only as long as its work. Everything else is real: each
renewal goes through the store as in `waggle beat`, each synced record is signed and verified, and
git does the transfer.
"""

from __future__ import annotations

import shutil
import sqlite3
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from bench.speed import clones, fixtures
from bench.speed.sizes import Sizes
from bench.speed.timing import make_timer
from waggle import system
from waggle.git.remote import Remote
from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace, Runtime
from waggle.state.members import Join
from waggle.store.heartbeats import HeartbeatStore

HEARTBEAT_S = 10
DEVICES = ("one", "other")
_LEASE_S = 3600
_BASELINE_SCHEMA = (
    "CREATE TABLE IF NOT EXISTS beat(name TEXT PRIMARY KEY, at INTEGER) WITHOUT ROWID"
)


@dataclass(frozen=True, slots=True)
class RepositorySize:
    """The size of a repository at one moment."""

    objects: int
    """The number of reachable objects."""
    content: int
    """Their uncompressed size in bytes."""
    packed: int
    """The bytes under objects/pack after garbage collection."""
    before_gc: int
    """The KiB of all objects before garbage collection, including unreachable ones."""


@dataclass(frozen=True, slots=True)
class SimulationResult:
    """The measurements of one simulation."""

    renewals: list[float] = field(default_factory=list)
    """The seconds that each renewal took."""
    bare: list[float] = field(default_factory=list)
    """The seconds that the equivalent plain SQLite write took."""
    syncs: list[float] = field(default_factory=list)
    """The seconds that each sync took to push and fetch heartbeats."""
    repository_sizes: dict[str, tuple[RepositorySize, RepositorySize]] = field(default_factory=dict)
    """The size of a store and of the remote, after the first syncs and at the end."""


def simulate(sizes: Sizes, work_dir: Path) -> SimulationResult:
    """Run the simulation. Its length must be a multiple of the sync interval, to end on a sync."""
    now = _ManualClock(time.time_ns() // 1_000_000 - sizes.day_s * 1000)
    runtime = Runtime(now_ms=now, entropy=system.create_runtime().entropy)
    hub, result = clones.create_bare_remote(work_dir, "hub.git"), SimulationResult()
    stores = [fixtures.create_repository(work_dir / name, runtime) for name in DEVICES]
    names = [f"agent-{number:02}" for number in range(sizes.heartbeat_agents // len(DEVICES))]
    repositories = {"a store": stores[0], "the remote": Path(hub.location)}
    with ExitStack() as stack:
        spaces = [
            stack.enter_context(fixtures.open_space(repo_dir, runtime)) for repo_dir in stores
        ]
        for space in spaces:
            _join_agents(space, names)
        _sync_devices(spaces, hub, result)
        before = {name: measure_repository(repo_dir) for name, repo_dir in repositories.items()}
        for second in range(HEARTBEAT_S, sizes.day_s + 1, HEARTBEAT_S):
            now.ms += HEARTBEAT_S * 1000
            for space in spaces:
                _send_heartbeats(space, names, result, work_dir / "bare.db")
            if second % sizes.day_sync_s == 0:
                _sync_devices(spaces, hub, result)
        _assert_all_received(spaces[0], len(names), now.ms)
        result.repository_sizes.update(
            (name, (before[name], measure_repository(repo_dir)))
            for name, repo_dir in repositories.items()
        )
    return result


class _ManualClock:
    """A clock that advances only when it is set."""

    def __init__(self, ms: int) -> None:
        self.ms = ms

    def __call__(self) -> int:
        return self.ms


def _join_agents(space: LocalSpace, names: Sequence[str]) -> None:
    heartbeats, now_ms = HeartbeatStore(space.store_dir, space.name), space.runtime.now_ms()
    for name in names:
        space.append(Draft(body=Join(lease=_LEASE_S)), Agent(name=name))
        heartbeats.renew_membership(space.replica, name, now_ms, lease=_LEASE_S)


def _sync_devices(spaces: Sequence[LocalSpace], hub: Remote, result: SimulationResult) -> None:
    """Sync each device, then the first again so that it receives the last one's heartbeats."""
    for space in (*spaces, spaces[0]):
        result.syncs.append(make_timer(partial(clones.sync_once, space, hub))())


def _send_heartbeats(
    space: LocalSpace, names: Sequence[str], result: SimulationResult, bare: Path
) -> None:
    """Send a heartbeat for each agent of a device, and time one plain SQLite write."""
    heartbeats, replica = HeartbeatStore(space.store_dir, space.name), space.replica
    now_ms = space.runtime.now_ms()
    for name in names:
        result.renewals.append(
            make_timer(partial(heartbeats.renew_membership, replica, name, now_ms))()
        )
    result.bare.append(make_timer(partial(_write_baseline_row, bare, names[0], now_ms))())


def _write_baseline_row(path: Path, name: str, now_ms: int) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.execute("PRAGMA synchronous=OFF")
        db.execute(_BASELINE_SCHEMA)
        db.execute("INSERT OR REPLACE INTO beat VALUES(?,?)", (name, now_ms))


def _assert_all_received(space: LocalSpace, agents_per_device: int, now_ms: int) -> None:
    received = HeartbeatStore(space.store_dir, space.name).list_heartbeats()
    assert len(received) == len(DEVICES) * agents_per_device, "an agent's heartbeats are missing"
    assert all(record.heartbeat.at == now_ms for record in received), "a heartbeat did not arrive"


def measure_repository(repo_dir: Path) -> RepositorySize:
    """Measure a repository's size in a copy, from which git prunes unreachable objects."""
    copy = repo_dir.with_name(f"{repo_dir.name}-copy")
    shutil.copytree(repo_dir, copy)
    rows = fixtures.run_git(copy, "count-objects", "-v").splitlines()
    counts = {name: int(count) for name, count in (row.split(": ") for row in rows)}
    fixtures.run_git(copy, "gc", "--quiet", "--prune=now")
    listing = ("cat-file", "--batch-all-objects", "--batch-check=%(objectsize)")
    sizes = [int(size) for size in fixtures.run_git(copy, *listing).splitlines()]
    (packs,) = copy.rglob("objects/pack")
    packed = sum(path.stat().st_size for path in packs.iterdir())
    shutil.rmtree(copy)
    return RepositorySize(len(sizes), sum(sizes), packed, counts["size"] + counts["size-pack"])
