"""Runs every short history of decisions and syncs through the product's writers, folds and readers.

Time advances with each act, so the orders of concurrent acts stand for all errors of the clocks.
Each device has its own operator key.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import cache
from hashlib import sha256
from types import SimpleNamespace
from unittest.mock import patch

from tests.support.properties.last_word_oracle import Act, Event, find_fault
from tests.support.properties.worlds import SPACE, key

from waggle.base.errors import NotFoundError
from waggle.core.log.format import sshsig
from waggle.core.log.format.entry import Agent, Body, Entry
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.accepted_vector import set_accepted_head
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import View
from waggle.interfaces.registry import REGISTRY

DEVICES = ("a" * 32, "b" * 32, "c" * 32)
KEYS = (key(10), key(11), key(12))
OPERATORS = frozenset(
    sshsig.format_public_key(item.public_key().public_bytes_raw()) for item in KEYS
)
START_MS = 1_800_000_000_000
History = tuple[Event, ...]


@dataclass(frozen=True)
class Scene:
    """A start, the acts that can follow, and how the product says what goes ahead."""

    set_up: Callable[[Callable], None]
    acts: Sequence[Act]
    read_outcomes: Callable[[MemorySpace], set[str]]
    promised: Sequence[str] = ()
    """The outcomes that must go ahead once a person who knows everything has said yes."""
    devices: int = 2
    depth: int = 3


class MemorySpace(LocalSpace):
    """A view in memory, without a journal, signed segments or git."""

    replica = DEVICES[0]
    is_enrolled = False

    def __init__(self, directory: str, ids: dict[str, str]) -> None:
        self.name = SPACE
        self.store_dir = directory
        self.now_ms = START_MS
        self.repository = None
        self._objects = SimpleNamespace(is_object_readable=lambda _: True)
        self.view = View(directory, SPACE, REGISTRY, OPERATORS, copy=True)
        self.config = SimpleNamespace(operators=OPERATORS)
        self.runtime = SimpleNamespace(now_ms=lambda: self.now_ms)
        self.updater = SimpleNamespace(forked=False, write_cache_tables=nullcontext)
        self.ids = ids
        """The id of each entry that has a name."""
        self.key = KEYS[0]

    def refresh_view(self):
        return self.view.db

    def read_snapshot(self) -> ViewSnapshot:
        return ViewSnapshot(self.view.db, self.replica, REGISTRY).trust_only(DEVICES)

    def hold_snapshot(self):
        return nullcontext()

    def fold(self, entries: Sequence[Entry]) -> None:
        self.view.fold_entries(entries)
        for entry in sorted(entries, key=lambda entry: entry.at):
            set_accepted_head(self.view.db, entry.replica, entry.seq, entry.id, entry.at)

    @contextmanager
    def add_temporarily(self, entries: Sequence[Entry]) -> Iterator[None]:
        self.view.db.execute("SAVEPOINT history")
        self.fold(entries)
        yield
        self.view.db.execute("ROLLBACK TO history")
        self.view.db.execute("RELEASE history")


def explore(scene: Scene) -> Iterator[tuple[History, set[str], str]]:
    """Yield each history of `scene`, what goes ahead once all have synced, and any fault."""
    with (
        tempfile.TemporaryDirectory() as directory,
        patch.object(sshsig, "sign_message", cache(sshsig.sign_message)),
        patch.object(sshsig, "verify_and_get_public_key", cache(sshsig.verify_and_get_public_key)),
    ):
        yield from _Explorer(scene, directory).visit(())


def describe(history: History) -> str:
    return "; ".join(event.label for event in history)


class _Explorer:
    def __init__(self, scene: Scene, directory: str) -> None:
        self.scene = scene
        self.ids: dict[str, str] = {}
        self.merged = MemorySpace(directory, self.ids)
        """Has all entries of the history that is being visited."""
        self.local = MemorySpace(directory, self.ids)
        """Stands for the device that acts next."""
        self.starts: dict[int, list[Entry]] = {-1 - device: [] for device in range(scene.devices)}
        """The entries that only one device has at the start, under that device's negative index."""
        scene.set_up(self._add_start)
        for act in scene.acts:
            self.ids.setdefault(act.name, _make_id(act.name))

    def _add_start(self, name: str, build: Callable, by: str = "pat", only_on: int | None = None):
        self.merged.now_ms = START_MS + len(self.ids)
        body = self.merged.add_saw(build(self.merged), by)
        entry = _make_entry(name, only_on or 0, self.merged.now_ms, body, by)
        self.ids[name] = entry.id
        self.merged.fold([entry])
        if only_on is None:
            self.local.fold([entry])
        else:
            self.starts[-1 - only_on].append(entry)

    def visit(self, earlier: History) -> Iterator[tuple[History, set[str], str]]:
        for event in list(self._iter_next_events(earlier)):
            history = (*earlier, event)
            with self.merged.add_temporarily(event.entries):
                self.merged.now_ms = START_MS + 60_000
                going = self.scene.read_outcomes(self.merged)
                fault = find_fault(history, going, self.scene.promised)
                yield history, going, fault
                if len(history) < self.scene.depth and not fault:  # the shortest fault is enough
                    yield from self.visit(history)

    def _iter_next_events(self, history: History) -> Iterator[Event]:
        """Yield each act on each device, without a sync and after one with any of the others."""
        knowledge = [self._list_known(history, device) for device in range(self.scene.devices)]
        everything = frozenset().union(*knowledge)
        for device, own in enumerate(knowledge):
            for saw in dict.fromkeys([own, *(own | other for other in knowledge), everything]):
                sources = sorted({history[index].device for index in saw - own if index >= 0})
                label = "ABC"[device]
                if saw != own:
                    label += f" syncs with {'+'.join('ABC'[other] for other in sources) or 'all'},"
                yield from self._iter_acts(history, device, saw, label)

    def _list_known(self, history: History, device: int) -> frozenset[int]:
        known = {-1 - device, *(start for start, entries in self.starts.items() if not entries)}
        for index, event in enumerate(history):
            if event.device == device:
                known |= {index, *event.saw}
        return frozenset(known)

    def _iter_acts(self, history: History, device: int, saw: frozenset[int], label: str):
        local = self.local
        local.replica = DEVICES[device]
        local.key = KEYS[device]
        local.now_ms = START_MS + 1000 * (len(history) + 1)
        parts = (self.starts[n] if n < 0 else history[n].entries for n in sorted(saw))
        done = [event.act for event in history]
        possible = [act for act in self.scene.acts if act.is_decision or act not in done]
        with local.add_temporarily([entry for part in parts for entry in part]):
            written = [(act, _write(act, local)) for act in possible]
        for act, body in written:
            if body is not None:
                # Later acts refer to a new candidate or request by the name of its act.
                name = f"decision {len(history)}" if act.is_decision else act.name
                entry = _make_entry(name, device, local.now_ms, body, act.by)
                yield Event(act, device, saw, (entry,), f"{label} {act.name}")


def _write(act: Act, space: MemorySpace) -> Body | None:
    try:
        body = act.write(space)
    except NotFoundError:  # its subject has not arrived
        return None
    return body and space.add_saw(body, act.by)


def _make_id(name: str) -> str:
    return sha256(name.encode()).hexdigest()


def _make_entry(name: str, device: int, at_ms: int, body: Body, by: str) -> Entry:
    author = Agent(name=by)
    return Entry(
        id=_make_id(name), replica=DEVICES[device], seq=0, at=at_ms << 16, by=author, body=body
    )
