"""Generates, runs and shrinks histories.

A history is a list of operations, each written as `NAME DEVICE NUMBER`. The number seeds the
operation's choices, so any part of a history is a history too.
"""

from __future__ import annotations

import functools
import os
import tempfile
import traceback
from asyncio import CancelledError
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import NamedTuple
from unittest import mock

from . import actors, chains, faults, invoices, ledgers, live, settling
from .promises import read_accepted
from .world import World, build_environ

COMMANDS = {
    "chain": chains.decide_chain,
    "invoice": invoices.decide_invoice,
    "correct": invoices.correct_step,
    "pay": invoices.pay_invoice,
    "ask": actors.ask_question,
    "answer": actors.answer_question,
    "edit": actors.edit_question,
    "approve": actors.approve_candidate,
    "reject": actors.reject_candidate,
    "reject_all": actors.reject_all_answers,
    "drop": actors.drop_step,
    "pause": actors.pause_work,
    "resume": actors.resume_work,
    "fact": actors.write_fact,
    "change": actors.add_change,
    "goal": actors.plan_goal,
    "send": actors.order_mail,
    "once": actors.pay_once,
    "resolve": actors.resolve_effects,
    "permit": actors.approve_requests,
    "lock": actors.hold_lock,
    "sync": faults.sync_logs,
    "live": live.send_entries,
    "exchange": live.exchange_claims,
    "uncache": faults.delete_caches,
    "trust": faults.trust_others,
    "distrust": faults.distrust_device,
    "cut_off": faults.cut_off_device,
    "retire": faults.retire_device,
    "forge": faults.forge_answers,
    "upgrade": faults.write_unknown_entry,
}
"""The operations that get the device's open space."""
EVENTS = {
    "work": actors.run_worker,
    "step": actors.step_worker,
    "routine": actors.change_routine,
    "guard": actors.require_approval,
    "meet": settling.meet,
    "kill": faults.kill_worker,
    "partition": faults.toggle_network,
    "days": faults.pass_days,
    "backup": faults.back_up_clone,
    "restore": faults.restore_clone,
    "clone": faults.replace_clone,
    "backup_hub": faults.back_up_remote,
    "restore_hub": faults.restore_remote,
    "move": ledgers.move_remote,
    "mirror": ledgers.pay_on_mirror,
    "star": lambda *_: None,  # a history with this has three devices, connected through one
    "strangers": lambda *_: None,  # the devices of a history with this start without trust
}
FEATURES = (
    (0.4, "chain chain chain"),
    (0.35, "invoice invoice pay pay pay pay correct correct"),
    (0.3, "ask answer answer answer"),
    (0.15, "once once once resolve"),
    (0.12, "once once resolve meet restore_hub"),
    (0.25, "send send work step"),
    (0.1, "change change work step"),
    (0.06, "goal work step"),
    (0.06, "routine days days work work"),
    (0.08, "guard permit"),
    (0.06, "fact"),
    (0.07, "lock"),
    (1.0, "sync sync"),
    (0.6, "meet"),
    (0.1, "live live"),
    (0.08, "exchange"),
    (0.4, "approve"),
    (0.4, "reject"),
    (0.15, "reject_all"),
    (0.15, "drop"),
    (0.12, "pause resume"),
    (0.2, "edit"),
    (0.2, "partition"),
    (0.2, "kill"),
    (0.15, "uncache"),
    (0.25, "backup restore"),
    (0.08, "clone"),
    (0.25, "backup_hub restore_hub"),
    (0.08, "move mirror once"),
    (0.2, "star"),
    (0.12, "strangers trust"),
    (0.15, "distrust distrust trust"),
    (0.2, "cut_off"),
    (0.08, "retire"),
    (0.08, "forge restore"),
    (0.06, "upgrade once"),
    (0.15, "days"),
)
"""How likely a seed is to have each feature, and its operations, which are repeated for weight.

Short histories with a few features reach more situations in a second than long ones with all.
"""
WORKLOADS = frozenset({"chain", "invoice", "ask", "once", "change", "goal", "routine"})
OPENINGS = ("star", "ask", "chain", "chain", "invoice", "invoice", "change", "goal", "routine")
"""Without these first, most operations would find nothing to act on."""
WORKER_OPERATIONS = frozenset({"work", "step", "routine"})
TRUST_OPERATIONS = frozenset({"strangers", "restore", "clone", "trust", "distrust", "cut_off"})
KILLABLE = frozenset({"chain", "answer", "once", "sync"})
"""In a history with `kill`, these commands die too."""
WRITING = frozenset({"chain", "invoice", "ask", "answer", "once", "pay", "fact", "change", "send"})
UNSEEN = frozenset(
    {"partition", "backup", "backup_hub", "restore_hub", "once", "chain", "invoice", "lock", "star"}
)
"""The operations after which the user has nothing new to look at."""
LENGTH = 24
Connect = Callable[[World], None]
"""Makes the devices of a new world trust each other."""


class Operation(NamedTuple):
    name: str
    device: str
    number: int


@dataclass
class Outcome:
    """What a run of a history has found."""

    broken: dict[str, tuple[str, int]]
    """For each broken promise, how it broke and after how many operations."""
    situations: Counter[str]
    logs: dict[str, object]
    """The end of each device's log. It is a hash of all entries, so it shows any difference."""


def format_history(history: Sequence[Operation]) -> str:
    return ", ".join(f"{name} {device} {number}" for name, device, number in history)


def parse_history(text: str) -> list[Operation]:
    words = (part.split() for part in text.split(","))
    return [Operation(name, device, int(number)) for name, device, number in words]


def generate_history(
    seed: int, needed: Collection[str] = (), excluded: Collection[str] = ()
) -> list[Operation]:
    """Return the history of `seed`, with the operations `needed` and none of `excluded`."""
    rng = Random(seed)
    names: list[str] = []
    while WORKLOADS.isdisjoint(names) or not set(needed) <= set(names):
        features = [text.split() for chance, text in FEATURES if rng.random() < chance]
        names = [
            name for feature in features if set(excluded).isdisjoint(feature) for name in feature
        ]
    devices = "abc" if "star" in names else rng.choice(["ab", "ab", "ab", "abc"])
    opening = [name for name in OPENINGS if name in names] + ["meet"] * rng.randrange(2)
    names = [name for name in names if name != "star"]
    chosen = opening + rng.choices(names, k=LENGTH * 2 // 3 if "work" in names else LENGTH)
    return [Operation(name, rng.choice(devices), rng.randrange(100)) for name in chosen]


@functools.cache
def _create_template(names: str, connect: Connect | None) -> tuple[World, object]:
    """Return a closed world to copy, which is quicker than setting one up, and its directory."""
    directory = tempfile.TemporaryDirectory(prefix="sim-")
    root = Path(directory.name)
    with _use_environ(root), closing(World(root, names, lambda _text: None)) as world:
        world.create()
        if connect is not None:
            connect(world)
    return world, directory


@contextmanager
def _use_environ(root: Path) -> Iterator[None]:
    with mock.patch.dict(os.environ, build_environ(root), clear=True):
        yield


@contextmanager
def open_world(
    names: str = "ab",
    *,
    connect: Connect | None = faults.trust_everyone,
    log: Callable[[str], None] = lambda _text: None,
    world_type: type[World] = World,
) -> Iterator[World]:
    """Yield a world with the devices `names`, and delete it afterwards."""
    template, _ = _create_template(names, connect)
    with tempfile.TemporaryDirectory(prefix="sim-", ignore_cleanup_errors=True) as directory:
        root = Path(directory)
        with _use_environ(root), closing(world_type(root, names, log)) as world:
            world.copy_from(template)
            world.oracle.hub = template.oracle.hub
            world.on_mail = functools.partial(actors.check_mail, world)
            world.copy_directory("hub.git", "hub.backup")
            yield world


def perform(world: World, operation: Operation, *, may_kill: bool = False) -> None:
    """Do `operation`, and let its user look at the result."""
    name, user, number = operation
    world.log(f"{name} {user} {number}")
    world.clock.advance(1)
    rng = Random(number)
    cut_off_end = None
    if name in WRITING:
        with world.use(user) as space:
            cut_off_end = world.oracle.find_cut_off_end(space)
    if name in EVENTS:
        EVENTS[name](world, user, rng)
    else:
        with world.use(user) as space:
            process = world.devices[user].process
            if may_kill and name in KILLABLE and number % 3 == 0:
                process.reads_until_kill = rng.randrange(30)
            try:
                COMMANDS[name](world, user, space, rng)
            finally:
                process.reads_until_kill = None
    if cut_off_end is not None:
        with world.use(user) as space:
            is_unchanged = world.oracle.find_cut_off_end(space) in {None, cut_off_end}
            world.oracle.require("no-lost-write", is_unchanged, f"{user} writes what none accepts")
    if world.has_live_sync and name in WRITING and number % 2:  # the daemon sends it at once
        with world.use(user) as space:
            live.send_entries(world, user, space, rng)
    if name not in UNSEEN:
        with world.use(user) as space:
            world.oracle.look(user, space)


def run_history(
    history: Sequence[Operation], until: str = "", log: Callable[[str], None] = lambda _text: None
) -> Outcome:
    """Run `history` and let the world settle, or stop as soon as the promise `until` breaks."""
    names = {operation.name for operation in history}
    has_third = "star" in names or any(operation.device == "c" for operation in history)
    devices = "abc" if has_third else "ab"
    broken: dict[str, tuple[str, int]] = {}
    with open_world(devices, connect=_select_connection(names), log=log) as world:
        oracle = world.oracle
        oracle.has_trust_changed = not names.isdisjoint(TRUST_OPERATIONS)
        world.has_live_sync = "live" in names
        for count, operation in enumerate([*history, None], 1):
            try:
                if operation is None:
                    settling.settle(world, has_workers=not names.isdisjoint(WORKER_OPERATIONS))
                else:
                    perform(world, operation, may_kill="kill" in names)
            except Exception, CancelledError:  # noqa: BLE001 - reported and shrunk like any failure
                oracle.require("no-crash", holds=False, text=traceback.format_exc())
            broken = {promise: (text, count) for promise, text in oracle.broken.items()} | broken
            if until in broken or "no-crash" in broken:
                break
        return Outcome(broken, oracle.situations, read_log_ends(world))


def _select_connection(names: Collection[str]) -> Connect | None:
    if "strangers" in names:
        return None
    if "star" in names:
        return faults.connect_through_hub
    return faults.trust_everyone


def read_log_ends(world: World) -> dict[str, object]:
    ends = {}
    for name in world.devices:
        with world.use(name) as space, space.stored() as local:
            ends[name] = (local.journal.get_head(local.name), read_accepted(space))
    return ends


def shrink_history(
    history: Sequence[Operation], promise: str, run: Callable[..., Outcome]
) -> list[Operation]:
    """Remove ever shorter runs of operations from `history`, as long as `promise` still breaks."""
    history = list(history)
    size = len(history)
    while size > 1:
        size = (size + 1) // 2
        start = 0
        while start < len(history):
            shorter = history[:start] + history[start + size :]
            if promise in run(shorter, promise).broken:
                history = shorter
            else:
                start += size
    return history
