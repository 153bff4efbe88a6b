"""Effects on an external counter, requested by many devices while they and the remote fail."""

from __future__ import annotations

import os
import random
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Literal

from tests.support.ledger.servers import run_etcd
from tests.support.ports import reserve_port

from waggle.base.git.locate import find_repository
from waggle.core.ledger import effects, factory
from waggle.core.log.space import LocalSpace
from waggle.core.log.store_creation import initialize_store
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import create_runtime

Engine = Literal["git", "etcd"]
ENGINES: tuple[Engine, ...] = ("git", "etcd")
CALLERS_EACH = 3
"""How many devices request each effect."""
_DATE = "2026-01-01T00:00:00Z"


def git(directory: Path, *args: str) -> None:
    """Run git in a directory, with a fixed date so that the first commit is the same everywhere."""
    environ = {**os.environ, "GIT_AUTHOR_DATE": _DATE, "GIT_COMMITTER_DATE": _DATE}
    command = ["git", "-C", str(directory), *args]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=environ)


def create_device(directory: Path, hub: Path, address: str = "") -> Path:
    """Create a repository with a store whose ledger is at `address`, or on the hub."""
    directory.mkdir(parents=True)
    git(directory, "init", "--quiet")
    git(directory, "remote", "add", "origin", str(hub))
    identity = ("-c", "user.name=bench", "-c", "user.email=bench@waggle.invalid")
    git(directory, *identity, "commit", "--quiet", "--allow-empty", "--message=begin")
    initialize_store(find_repository(str(directory), os.environ), create_runtime())
    with open_space(directory) as space:
        # A trial on etcd has no hub, so there never was a ledger on origin.
        factory.init_ledger(space, address, is_previous_gone=bool(address))
    return directory


def open_space(directory: Path) -> LocalSpace:
    """Open a device's space."""
    return LocalSpace(
        find_repository(str(directory), os.environ), "main", REGISTRY, create_runtime()
    )


@contextmanager
def make_hub_reachable(hub: Path) -> Iterator[str]:
    """Make the git remote reachable within this context."""
    moved_hub = hub.with_suffix(".away")
    if moved_hub.exists():
        moved_hub.rename(hub)
    else:
        git(hub.parent, "init", "--quiet", "--bare", str(hub))
    yield ""
    hub.rename(moved_hub)


class Trial:
    """A set of devices that request effects under faults."""

    def __init__(self, directory: Path, seed: int, devices: int, engine: Engine) -> None:
        directory.mkdir(exist_ok=True)
        self.counter = directory / "counter"
        self.counter.touch()
        self.events = Counter[str]()
        self._rng = random.Random(seed)
        self._stopped = threading.Event()
        hub, ports = directory / "hub.git", (reserve_port(), reserve_port())
        self._reachable = (
            partial(make_hub_reachable, hub)
            if engine == "git"
            else partial(run_etcd, directory, ports)
        )
        """A context in which the ledger's host is reachable. Outside it, requests fail."""
        with self._reachable() as address:
            self._devices = [
                create_device(directory / f"device-{n}", hub, address) for n in range(devices)
            ]

    def run(self, keys: Sequence[str]) -> Counter[str]:
        """Request each effect from several devices until it settles, and count the outcomes."""
        keys_by_device: dict[Path, list[str]] = {device: [] for device in self._devices}
        for key in keys:
            for device in self._rng.sample(self._devices, min(CALLERS_EACH, len(self._devices))):
                keys_by_device[device].append(key)
        outage_thread = threading.Thread(target=self._inject_outages, args=(self._derive_rng(),))
        outage_thread.start()
        callers = [self._start_caller(*item) for item in keys_by_device.items() if item[1]]
        try:
            if any(item.wait() for item in callers):
                raise RuntimeError("a device exited before its effects were settled")
        finally:
            for item in callers:
                item.kill()
            self._stopped.set()
            outage_thread.join()
        with self._reachable():
            return self._count_outcomes(keys)

    def _derive_rng(self) -> random.Random:
        return random.Random(self._rng.getrandbits(64))

    def _start_caller(self, device: Path, keys: Sequence[str]) -> subprocess.Popen[bytes]:
        args = (device, self.counter, self._rng.getrandbits(32), *keys)
        return subprocess.Popen(
            [sys.executable, "-m", "tests.support.ledger.effect_caller", *map(str, args)]
        )

    def _inject_outages(self, rng: random.Random) -> None:
        """Make the ledger's host briefly unreachable at random intervals."""
        while not self._stopped.is_set():
            with self._reachable():
                self._stopped.wait(rng.uniform(0.5, 8))
            self._stopped.wait(rng.uniform(0.05, 0.5))
            self.events["ledger outages"] += 1

    def _count_outcomes(self, keys: Sequence[str]) -> Counter[str]:
        """Compare the ledger with what happened externally."""
        executions = Counter(self.counter.read_text().split())
        events_file = self.counter.with_name(f"{self.counter.name}.events")
        self.events.update(events_file.read_text().splitlines() if events_file.exists() else ())
        with open_space(self._devices[0]) as space:
            values = factory.open_ledger(space).fetch_values(effects.PREFIX)
        outcomes = Counter[str]()
        for key in keys:
            effect = effects.decode_optional_effect(values.get(effects.PREFIX + key))
            state = effect.state if effect else "unknown"
            count = executions[key]
            label = {0: "never happened", 1: "happened once"}.get(count, f"happened {count} times")
            outcomes[f"{state}, {label}"] += 1
        return outcomes


ALLOWED_OUTCOMES = {
    "done, happened once",
    "in doubt, never happened",
    "in doubt, happened once",
}
"""The only outcomes that are correct."""
