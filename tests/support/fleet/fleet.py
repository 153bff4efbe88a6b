"""A simulated fleet of replicas that work, fail, are attacked and sync, and its invariants.

The stores, logs and folds are the real ones, and each device has its own clock. A scenario is a
list of steps. Each step is a line of text with a number that seeds all its randomness, so any steps
can be removed without changing the meaning of the rest. A crash is an exception that waggle never
catches, raised during a commit or a sync, after which the device reopens its store. (tests/crash
does the same with SIGKILL and power failures.)
"""

from __future__ import annotations

import random
import shutil
import subprocess
from collections import Counter
from pathlib import Path
from typing import cast
from unittest.mock import patch

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import Struct
from tests.conftest import START_MS, Forger
from tests.support.fleet.backends import Backend, InlineExecutor
from tests.support.snapshots import trusting

from waggle.base.errors import WaggleError
from waggle.base.git.libgit2 import Objects
from waggle.base.git.locate import find_repository
from waggle.base.git.remote import Remote
from waggle.base.git.repo import Repo
from waggle.base.utils.ids import derive_replica_id
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.journal import identity
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.log.store_creation import initialize_store
from waggle.core.state.replicas import list_replicas
from waggle.core.state.tasks import TaskAdd
from waggle.core.sync import git_sync
from waggle.core.sync.git_sync import GitSync, Report
from waggle.core.sync.gossip import Gossip
from waggle.core.votes import ballot, outcome
from waggle.core.votes.rules import DEFAULT_RULE
from waggle.interfaces.commands.device.sync import SpaceSynced, Synced
from waggle.interfaces.registry import REGISTRY

DEVICES, DEVICES_MAX, REMOTES = 3, 4, 2


def public_key(seed: bytes) -> bytes:
    return Ed25519PrivateKey.from_private_bytes(seed).public_key().public_bytes_raw()


UNTRUSTED_SEEDS = [bytes([number]) * 32 for number in (1, 2, 3)]
UNTRUSTED_REPLICAS = {derive_replica_id(public_key(seed)) for seed in UNTRUSTED_SEEDS}
"""Outsiders who can push to a remote and have their own keys."""
AGENTS = ("ann", "bob", "eve")
YEAR_MS = 365 * 24 * 3600 * 1000
TRIES_MAX = 3
"""How often a device retries an incomplete sync once the faults have stopped."""


class Crash(BaseException):
    """The process has died."""


class InvariantError(AssertionError):
    """An invariant of the fleet does not hold."""

    def __init__(self, law: str, details: str) -> None:
        super().__init__(f"{law}: {details}")
        self.law = law


class Step(Struct, frozen=True):
    """One step of a scenario: the device, the action and its random seed."""

    device: int
    act: str
    number: int

    def __str__(self) -> str:
        return f"device{self.device} {self.act} {self.number}"


def parse_step(text: str) -> Step:
    """Parse a printed step. Anything after `#` is a comment."""
    device, act, number = text.partition("#")[0].split()
    return Step(int(device.removeprefix("device")), act, int(number))


class Device:
    """One replica: a clone with a store, its clock, and the entries that it acknowledged."""

    def __init__(self, fleet: Fleet, directory: Path, source: Repo | None) -> None:
        self.fleet = fleet
        self.name = directory.name
        self.directory = directory
        self.repo = fleet.backend.clone(directory, source)
        self.skew_ms = 0
        self.links = set(range(REMOTES))
        self.acked: set[str] = set()
        self.flipped: dict[str, str] = {}
        """The ids of corrupted journal entries, keyed by the name under which waggle reports them.
        """
        self.has_gossiped = False
        self.crash_at = ""
        random_ = random.Random(f"entropy of {self.name}")
        self.runtime = Runtime(
            now_ms=lambda: fleet.time_ms + self.skew_ms,
            entropy=random_.randbytes,
            on_crash_point=self._on_phase,
        )
        self._space: LocalSpace | None = None
        self._gossip: Gossip | None = None

    def _on_phase(self, phase: str) -> None:
        if phase == self.crash_at:
            self.crash_at = ""
            self.fleet.count[f"crash: {phase}"] += 1
            raise Crash

    @property
    def space(self) -> LocalSpace:
        if self._space is None:
            self._space = LocalSpace(
                find_repository(str(self.directory), {}), "main", REGISTRY, self.runtime
            )
            self._space._objects = cast("Objects", self.repo)  # noqa: SLF001 - injected
        return self._space

    @property
    def gossip(self) -> Gossip:
        if self._gossip is None:
            self._gossip = Gossip(self.space)
        return self._gossip

    def close(self) -> None:
        if self._gossip is not None:
            self.fleet.count.update({f"live: {k}": n for k, n in self._gossip.counters.items()})
            self._gossip.close()
            self._gossip = None
        if self._space is not None:
            self._space.close()
            self._space = None

    def remote(self, number: int) -> Remote:
        """Return a remote as this device sees it, through a link that can be cut."""
        name = f"remote{number}"
        where = str(self.fleet.directory / (name if number in self.links else f"cut-{name}"))
        return Remote(name=name, location=where, cache_key=name, prefix="refs/waggle")

    def write(self, body: Body, agent: str = "ann") -> None:
        written = self.space.append(Draft(body=body), Agent(name=agent, model=f"m-{agent}"))
        self.acked.add(written.id)

    def query_ids(self, query: str) -> list[str]:
        """Return the first column of a query on the view."""
        return [row[0] for row in self.space.refresh_view().execute(query)]

    def sync(self, numbers: list[int], *, send: bool = False) -> tuple[Report, bool]:
        """Sync like `waggle sync`, and also return whether that would have exited with 0."""
        fleet = self.fleet
        transport = fleet.backend.transport(
            self.repo,
            {str(fleet.directory / f"remote{n}"): hub for n, hub in enumerate(fleet.hubs)},
        )
        syncer = GitSync(self.space, transport)
        with patch.object(git_sync, "ThreadPoolExecutor", lambda **_: InlineExecutor()):
            report = (syncer.send if send else syncer.sync)(
                [self.remote(number) for number in numbers]
            )
        self.gossip.trim_live_buffer()
        is_complete = Synced(
            spaces=[SpaceSynced(report=report, admitted={}, held_back={}, begun=[])]
        ).whole
        if is_complete:
            self._check_log_was_pushed(numbers)
        return report, is_complete

    def _check_log_was_pushed(self, numbers: list[int]) -> None:
        """Check that a successful sync really pushed this device's log."""
        space = self.space
        head, own = space.journal.get_head("main"), format_log_ref("main", space.journal.replica)
        for number in numbers:
            oid = self.fleet.hubs[number].refs.get(own)
            tips = {oid: seq for oid, seq, _ in space.journal.get_tips("main", space.replica)}
            if head[0] and tips.get(oid or "") != head[0]:
                details = f"remote{number} has {tips.get(oid or '', 0)} of {head[0]} entries"
                raise InvariantError("an incomplete sync exits with 0", f"{self.name}: {details}")


class Fleet:
    """The devices and remotes of a simulation."""

    def __init__(self, directory: Path, backend: Backend) -> None:
        self.directory = directory
        self.backend = backend
        self.time_ms = START_MS
        self.count: Counter[str] = Counter()
        self.hubs = [
            backend.create_remote(directory / f"remote{number}") for number in range(REMOTES)
        ]
        self.devices: list[Device] = []
        self.enemies = [Forger(hub, b"\7" * 32) for hub in self.hubs]
        self.backups: list[list[Repo]] = [[] for _ in self.hubs]
        template = directory / "template"
        subprocess.run(("git", "init", "-q", "--template=", str(template)), check=True)
        for number in range(DEVICES):
            self.add(f"device{number}", template, None)

    def add(self, name: str, directory: Path, source: Repo | None) -> Device:
        """Add a device as a copy of a directory and a repository."""
        shutil.copytree(directory, self.directory / name, symlinks=True)
        device = Device(self, self.directory / name, source)
        if source is None:
            initialize_store(find_repository(str(device.directory), {}), device.runtime)
        self.devices.append(device)
        return device

    def close(self) -> None:
        for device in self.devices:
            device.close()

    # --- final checks ----------------------------------------------------------------------------

    def settle(self) -> None:
        """Repair links and clocks, have each device write one more entry, and sync them all.

        No time passes, so entries with future timestamps stay in the future.
        """
        for device in self.devices:
            device.skew_ms, device.crash_at = 0, ""
            device.links = set(range(REMOTES))
        for number, device in enumerate(self.devices):
            self._retry_after_damage(
                device, lambda item, n=number: item.write(TaskAdd(title=f"last {n}"))
            )
        for last in (False, True):
            for device in self.devices:
                self._retry_after_damage(
                    device, lambda item, last=last: _sync_and_check(item, last=last)
                )
        _sync_and_check(self.add("late", self.directory / "template", None), last=True)

    def _retry_after_damage(self, device: Device, work: object) -> None:
        """Follow the error's advice: a damaged store reports its loss once and then continues."""
        assert callable(work)
        for tries_left in reversed(range(TRIES_MAX)):
            try:
                work(device)
            except WaggleError as error:
                if error.code != "damaged" or not tries_left:
                    law = f"it cannot continue: {error.code}"
                    raise InvariantError(law, f"{device.name}: {error}") from error
                self.count["error: damaged"] += 1
            else:
                return

    def check(self) -> None:
        """Check that the devices agree and that no acknowledged entry was lost."""
        forked = {
            item.replica
            for device in self.devices
            for item in list_replicas(device.space)
            if item.forked != "no"
        }
        for device in self.devices:
            # Only the titles in segments that fail verification start like this.
            if device.query_ids("SELECT id FROM task WHERE body LIKE '%forged %'"):
                raise InvariantError("what does not verify counts nowhere", device.name)
            self._check_nothing_lost(device, forked)
        self.time_ms += 3 * YEAR_MS  # now every device admits entries from skewed clocks
        first, *others = [(device.name, *_read_state(device)) for device in self.devices]
        for name, admitted, view in others:
            # A device may have seen only one of two histories, and then cannot know about the fork.
            odd = (
                {item for item, _ in admitted.items() ^ first[1].items()}
                - forked
                - UNTRUSTED_REPLICAS
            )
            if odd:
                raise InvariantError("all admit the same", f"{name} and {first[0]} do not: {odd}")
            if admitted == first[1] and view != first[2]:
                raise InvariantError(
                    "all fold and choose the same", f"{name} and {first[0]} do not"
                )

    def _check_nothing_lost(self, device: Device, forked: set[str]) -> None:
        present: set[str] = set()
        counted, admitted = (
            device.space.get_accepted_entries(),
            device.space.view.get_accepted_heads(),
        )
        for replica, head in admitted.items():
            for link in counted.iter_links(replica):
                if link.seq <= head.seq:
                    present |= {link.id, link.envelope.was or link.id}
        for item in self.devices:
            reported = {
                Path(path).name for path in identity.list_damaged_files(item.space.store_dir)
            }
            lost = (
                item.acked
                - present
                - {id_ for name, id_ in item.flipped.items() if name in reported}
            )
            journal = item.space.journal
            # A log with a stolen key is only admitted up to the theft, which one device reports.
            if lost and forked.isdisjoint([*journal.list_former_replicas(), journal.replica]):
                details = f"{device.name} lacks {len(lost)} that {item.name} acknowledged"
                raise InvariantError("what was acknowledged is found", details)
            self.count["acknowledged entries found again"] += len(item.acked)


def _sync_and_check(device: Device, *, last: bool) -> None:
    report, _ = device.sync([0])
    (item,) = report.remotes
    # A bad log (untrusted, or with a stolen key) is reported until the operator distrusts it.
    stolen = {item.replica for item in list_replicas(device.space) if item.forked != "no"}
    bad = set(item.untaken) - UNTRUSTED_REPLICAS - stolen
    if last and (item.trouble or bad):
        details = item.trouble or [found for found in item.findings if found.replica in bad]
        raise InvariantError("all is well in the end", f"{device.name}: {details}")


def _read_state(device: Device) -> tuple[dict[str, tuple[int, str]], object]:
    """Return the logs that a device admits, and the state that it derives from them."""
    _, admitted, digest = device.space.compute_digest()
    heads = {replica: (head.seq, head.id) for replica, head in admitted.items()}
    return heads, (digest, _compute_rankings(device))


def _compute_rankings(device: Device) -> dict[str, list[str]]:
    """Return the ranking of every task's candidates, as this device computes it."""
    db, stages = device.space.refresh_view(), outcome.parse_rule_expression(DEFAULT_RULE)
    return {
        task: [
            place.candidate.id
            for place in outcome.rank_candidates(
                ballot.read_ballot(trusting(db, ()), task), stages
            ).places
        ]
        for (task,) in db.execute("SELECT id FROM task ORDER BY id").fetchall()
    }
