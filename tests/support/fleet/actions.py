"""Actions in a fleet simulation: work, faults, and hostile or careless changes to a remote."""

from __future__ import annotations

import json
import random
import sqlite3
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct
from tests.conftest import Forger
from tests.support.fleet.fleet import (
    AGENTS,
    DEVICES_MAX,
    REMOTES,
    UNTRUSTED_SEEDS,
    YEAR_MS,
    Crash,
    Device,
    Fleet,
    Step,
)
from tests.support.logstore.forged_logs import INVALID_LOGS, make_raw_line
from tests.support.properties import fact_entries, task_entries

from waggle.base.errors import WaggleError
from waggle.core.log.storage.commit import CRASH_POINTS, format_log_ref
from waggle.core.log.storage.segments import SegmentReader
from waggle.core.state.members import Join, Leave
from waggle.core.state.tasks import TaskAdd
from waggle.core.sync import wire
from waggle.core.sync.gossip import encode_segments
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.checks import Check
from waggle.core.votes.votes import Vote

if TYPE_CHECKING:
    from waggle.base.git.repo import Repo
    from waggle.core.log.format.entry import Body

CRASHES = (*CRASH_POINTS[:-2], "fetched", "received", "pushed")
SHARED_STATE_FRACTION = 0.4
"""The fraction of writes that change shared state. The rest concern candidates."""

# --- work ----------------------------------------------------------------------------------------


class DeviceState:
    """The ids in one device's view, from which its next entries are generated."""

    def __init__(self, rng: random.Random, device: Device, tasks: list[str]) -> None:
        self.random = rng
        self.tasks = tasks
        self.edits = device.query_ids("SELECT DISTINCT id FROM task_field ORDER BY id")
        self.claims = device.query_ids("SELECT id FROM task_claim ORDER BY id")
        self.facts = device.query_ids("SELECT id FROM fact ORDER BY id")


SHARED_KINDS: Sequence[Callable[[DeviceState], Body]] = (
    task_entries.edit,
    task_entries.edit,
    task_entries.bound,
    task_entries.remove,
    task_entries.claim,
    task_entries.claim,
    task_entries.renew,
    task_entries.release,
    fact_entries.generate_assertion,
    fact_entries.generate_assertion,
    fact_entries.generate_retraction,
    lambda _: Join(),
    lambda _: Leave(),
)


def write_entry(_fleet: Fleet, device: Device, rng: random.Random) -> str:
    body = _generate_body(device, rng)
    device.write(body, rng.choice(AGENTS))
    return f"writes {body.KIND}"


def _generate_body(device: Device, rng: random.Random) -> Body:
    tasks = device.query_ids("SELECT id FROM task ORDER BY id")
    candidates = device.query_ids("SELECT id FROM candidate ORDER BY id")
    if tasks and rng.random() < SHARED_STATE_FRACTION:
        return rng.choice(SHARED_KINDS)(DeviceState(rng, device, tasks))
    kind = rng.random()
    if not tasks or kind < 0.08:
        return TaskAdd(title=f"task {rng.randrange(1000)}")
    if not candidates or kind < 0.3:
        result = f"{rng.randrange(4):032x}"
        return Candidate(task=rng.choice(tasks), result=result, size=rng.randrange(1, 5))
    chosen = rng.choice(candidates)
    if kind < 0.85:
        return Vote(candidate=chosen, score=rng.choice((0, 0, 40, 100, 100)))
    return Check(
        candidate=chosen,
        command=rng.choice(("make test", "make lint")),
        environment="linux",
        exit=rng.choice((0, 0, 1)),
    )


def sync(fleet: Fleet, device: Device, rng: random.Random) -> str:
    numbers = rng.choice(([0], [0], [1], [0, 1], [1, 0]))
    send = rng.random() < 0.25
    report, is_complete = device.sync(numbers, send=send)
    for remote in report.remotes:
        fleet.count["sync: a remote was out of reach"] += remote.trouble is not None
        for finding in remote.findings:
            fleet.count[f"found: {finding.kind}"] += 1
    suffix = "" if is_complete else ", and the sync is reported as incomplete"
    return f"{'sends to' if send else 'syncs with'} {_format_remotes(numbers)}{suffix}"


def _format_remotes(numbers: Sequence[int]) -> str:
    return " and ".join(f"remote{number}" for number in numbers)


def gossip_news(fleet: Fleet, device: Device, rng: random.Random) -> str:
    return _deliver(fleet, device, [*device.gossip.collect_new_messages()], rng)


def gossip_hello(fleet: Fleet, device: Device, rng: random.Random) -> str:
    return _deliver(fleet, device, device.gossip.build_hello_messages(), rng)


def commit_segments(fleet: Fleet, device: Device, rng: random.Random) -> str:
    """Have a device commit its journal and announce the new log segments."""
    sealed = device.space.commit_journal()
    return _deliver(
        fleet,
        device,
        encode_segments(device.space, device.space.replica, [segment.oid for segment in sealed]),
        rng,
    )


def _deliver(fleet: Fleet, sender: Device, messages: list[bytes], rng: random.Random) -> str:
    """Deliver messages like an unreliable network: lost, duplicated and reordered."""
    sender.has_gossiped = True
    receivers = rng.sample(fleet.devices, rng.randrange(len(fleet.devices)) + 1)
    for receiver in receivers:
        if receiver is sender:
            continue
        delivered = [item for item in messages for _ in range(rng.choice((0, 1, 1, 2)))]
        rng.shuffle(delivered)
        fleet.count["live: messages lost"] += len(set(messages) - set(delivered))
        for message in delivered:
            _receive(receiver, sender, message, rng)
    return f"says {len(messages)} things to {', '.join(item.name for item in receivers)}"


def _receive(receiver: Device, sender: Device, message: bytes, rng: random.Random) -> None:
    """Have a device receive a message. Its requests are either answered or lost."""
    for question in receiver.gossip.receive_message(sender.name, message):
        if rng.random() < 0.7:
            for answer in sender.gossip.build_response(wire.encode_message(question.request)):
                receiver.gossip.receive_message(sender.name, answer)


# --- faults --------------------------------------------------------------------------------------


def toggle_link(_fleet: Fleet, device: Device, rng: random.Random) -> str:
    number = rng.randrange(REMOTES)
    device.links ^= {number}
    return f"{'reaches' if number in device.links else 'does not reach'} remote{number}"


def schedule_crash(_fleet: Fleet, device: Device, rng: random.Random) -> str:
    device.crash_at = rng.choice(CRASHES)
    return f"will crash at {device.crash_at!r}"


def skew_clock(_fleet: Fleet, device: Device, rng: random.Random) -> str:
    far = rng.choice((60_000, 3_600_000, 8_000_000, YEAR_MS))
    device.skew_ms = rng.choice((-far, far, far, 0))
    return f"has a clock that is {device.skew_ms} ms off"


def back_up(fleet: Fleet, _device: Device, rng: random.Random) -> str:
    number = rng.randrange(REMOTES)
    directory = fleet.directory / f"backup-{number}-{len(fleet.backups[number])}"
    fleet.backups[number].append(fleet.backend.replace(directory, fleet.hubs[number]))
    return f"(remote{number} is backed up)"


def roll_back(fleet: Fleet, _device: Device, rng: random.Random) -> str:
    """Restore a remote from an older backup, or reset it, as hosts do after a disk has died."""
    number = rng.randrange(REMOTES)
    backups = fleet.backups[number]
    directory = fleet.directory / f"remote{number}"
    if backups:
        fleet.hubs[number] = fleet.backend.replace(directory, rng.choice(backups))
    else:
        fleet.hubs[number].refs.delete_refs([*fleet.hubs[number].refs.list_refs("refs/")])
    fleet.enemies[number].objects = fleet.hubs[number]
    return f"(remote{number} is {'restored from a backup' if backups else 'reset'})"


def clone_device(fleet: Fleet, device: Device, _rng: random.Random) -> str:
    """Copy a device's entire disk while it is off. Both copies then continue."""
    if len(fleet.devices) >= DEVICES_MAX:
        return "is not copied: there are enough"
    device.close()
    copy = fleet.add(f"device{len(fleet.devices)}", device.directory, device.repo)
    copy.skew_ms, copy.links, copy.flipped = device.skew_ms, set(device.links), dict(device.flipped)
    copy.has_gossiped = device.has_gossiped
    return f"is copied as {copy.name}"


def corrupt_journal(_fleet: Fleet, device: Device, rng: random.Random) -> str:
    """Flip a byte of a journal entry, on a device that has never gossiped.

    A peer that received the entry would keep it, although its writer lost it and no repository has
    it.
    """
    journal = device.space.journal
    if device.has_gossiped:
        return "has a disk that is well"
    rows = journal.read_entries("main", 0)
    if not rows:
        return "has an empty journal"
    seq, entry, line = rng.choice(rows)
    name = f"main-{journal.replica}-{seq}"
    if name in device.flipped:
        return "has that damage already"
    device.flipped[name] = json.loads(line).get("was", entry)
    device.close()
    at = line.index(b'"kind":"') + 8
    with sqlite3.connect(journal.path) as db:
        changed = bytearray(line[:at] + bytes([line[at] ^ 1]) + line[at + 1 :])
        db.execute("UPDATE entry SET line=? WHERE space='main' AND seq=?", (changed, seq))
    db.close()
    return f"has a disk that changes entry {seq} of the journal"


def delete_local_refs(_fleet: Fleet, device: Device, rng: random.Random) -> str:
    """Delete refs of logs in a clone, as a careless `git fetch --prune` does."""
    refs = [*device.repo.refs.list_refs("refs/waggle/")]
    gone = rng.sample(refs, rng.randrange(len(refs) + 1))
    if gone:
        device.repo.refs.delete_refs(gone)
    return f"loses {len(gone)} refs of logs"


# --- hostile or careless people at a remote ------------------------------------------------------


def _choose_remote_log(device: Device, rng: random.Random) -> tuple[int, str, str]:
    """Return a random remote, the ref of the device's log, and a description."""
    number = rng.randrange(REMOTES)
    ref = format_log_ref("main", device.space.replica)
    return number, ref, f"{device.name}'s log at remote{number}"


def _force_ref(hub: Repo, ref: str, oid: str) -> None:
    """Point a remote's ref at a commit, deleting any refs that are in the way."""
    directory = ref.rpartition("/")[0]
    hub.refs.delete_refs(
        [*hub.refs.list_refs(ref), *([directory] if hub.refs.get(directory) else ())]
    )
    hub.refs.set_ref(ref, oid)


def block_ref(fleet: Fleet, device: Device, rng: random.Random) -> str:
    """Block one log's ref or all of them: git allows no ref with the name of a ref directory."""
    number, ref, description = _choose_remote_log(device, rng)
    hub, wrong = fleet.hubs[number], INVALID_LOGS["not a segment"][0](fleet.enemies[number])
    if rng.random() < 0.5:
        _force_ref(hub, ref.rpartition("/")[0], wrong)
        return f"(somebody's ref shuts all logs out of remote{number})"
    hub.refs.delete_refs([ref])
    _force_ref(hub, f"{ref}/x", wrong)
    return f"(somebody's ref lies below {description})"


def overwrite(fleet: Fleet, device: Device, rng: random.Random) -> str:
    number, ref, description = _choose_remote_log(device, rng)
    hub = fleet.hubs[number]
    _force_ref(hub, ref, INVALID_LOGS["not a segment"][0](fleet.enemies[number]))
    return f"(somebody's commit takes the place of {description})"


def delete(fleet: Fleet, device: Device, rng: random.Random) -> str:
    number, ref, description = _choose_remote_log(device, rng)
    fleet.hubs[number].refs.delete_refs([ref])
    return f"({description} is deleted)"


def replay(fleet: Fleet, device: Device, rng: random.Random) -> str:
    """Replace a log with one of its older segments, or with another device's log."""
    number, ref, description = _choose_remote_log(device, rng)
    hub = fleet.hubs[number]
    shown = hub.refs.list_refs("refs/waggle/main/")
    segments = (
        [oid for oid, _ in SegmentReader(hub).walk_backward(shown[ref])]
        if _is_log(hub, shown.get(ref))
        else []
    )
    chosen = rng.choice([*segments, *shown.values()] or [""])
    if chosen:
        _force_ref(hub, ref, chosen)
    replacement = "an older segment" if chosen in segments else "another log"
    return f"({description} is replaced by {replacement})"


def _is_log(hub: Repo, oid: str | None) -> bool:
    if oid is None:
        return False
    try:
        return bool([*SegmentReader(hub).walk_backward(oid)])
    except WaggleError:
        return False


MALFORMED_LINES = (
    b'"by":{"name":"eve"},"exit":9223372036854775808,"kind":"run.end","run":"%s"',
    b'"by":{"name":"eve"},"kind":"task.add","title":7',
    b'"by":{"name":"eve"},"kind":"later.kind","x":[[[{}]]]',
    b'"by":{"name":"eve"},"kind":"task.edit","over":[],"priority":99999999999999999999,"task":"%s"',
    b'"by":{"name":"eve"},"kind":"vote.cast","candidate":"%s","score":100',
    b'"by":{"name":"eve"},"kind":"task.add","title":"a task"',
)
"""Malformed or unusual lines, validly signed by anyone who can push."""


def forge(fleet: Fleet, device: Device, rng: random.Random) -> str:
    """Have an untrusted device push a log with an invalid segment or malformed lines."""
    number = rng.randrange(REMOTES)
    hub = fleet.hubs[number]
    forger = Forger(hub, rng.choice(UNTRUSTED_SEEDS))
    if rng.random() < 0.5:
        name = rng.choice(FORGED)
        _force_ref(hub, forger.ref, INVALID_LOGS[name][0](forger))
        return f"(an unknown device pushes a log to remote{number}: {name})"
    known = device.query_ids("SELECT id FROM task ORDER BY id") or ["ab" * 32]
    chosen = rng.sample(MALFORMED_LINES, 3)
    lines = [
        make_raw_line(forger, item.replace(b"%s", rng.choice(known).encode())) for item in chosen
    ]
    _force_ref(hub, forger.ref, forger.write_segment(lines))
    return f"(an unknown device pushes odd entries to remote{number})"


FORGED = ("signed by another key", "edited after signing", "another space", "wrong hash")


def fork(fleet: Fleet, device: Device, rng: random.Random) -> str:
    """Have someone with a device's stolen key write a second history of its log."""
    number, ref, description = _choose_remote_log(device, rng)
    hub = fleet.hubs[number]
    oid = hub.refs.get(ref)
    thief = Forger(hub, device.space.owner.seed)
    first, before = 1, None
    parents: tuple[str, ...] = ()
    if _is_log(hub, oid) and oid is not None and rng.random() < 0.7:
        segments = [*SegmentReader(hub).walk_backward(oid)]
        base, stated = rng.choice(segments)
        thief.at = SegmentReader(hub).get_last_timestamp(base)
        first, before, parents = stated.last + 1, stated.hash, (base,)
    line = thief.make_line(TaskAdd(title=f"of the thief {rng.randrange(1000)}"))
    _force_ref(hub, ref, thief.write_segment([line], first=first, before=before, parents=parents))
    return f"(a thief of its key writes {description} on from {first - 1})"


def strip_remote_signatures(fleet: Fleet, device: Device, rng: random.Random) -> str:
    """Rewrite a log's commits on a remote like a history filter, which drops the signatures."""
    number, ref, description = _choose_remote_log(device, rng)
    hub = fleet.hubs[number]
    oid = hub.refs.get(ref)
    if oid is None or not _is_log(hub, oid):
        return f"({description} is not there to be filtered)"
    _force_ref(hub, ref, _rewrite_unsigned(hub, oid))
    return f"({description} is filtered: its commits are no longer signed)"


def strip_local_signatures(_fleet: Fleet, device: Device, _rng: random.Random) -> str:
    """Filter the history of a device's own clone, which rewrites the commits of its log."""
    ref = format_log_ref("main", device.space.replica)
    oid = device.repo.refs.get(ref)
    if oid is None or not _is_log(device.repo, oid):
        return "has no log to be filtered"
    device.repo.refs.set_ref(ref, _rewrite_unsigned(device.repo, oid))
    return "filters the history of its own clone"


def _rewrite_unsigned(repo: Repo, oid: str) -> str:
    """Rewrite a log's commits without signatures, and return the last one."""
    parent = b""
    for here, _ in reversed([*SegmentReader(repo).walk_backward(oid)]):
        head, _, text = repo.read_bytes(here).partition(b"\n\n")
        kept = (b"tree", b"author", b"committer")
        rows = [row for row in head.split(b"\n") if row.startswith(kept)]
        rows[1:1] = [b"parent " + parent] if parent else []
        parent = repo.write_commit(b"\n".join(rows) + b"\n\n" + text).encode()
    return parent.decode()


# --- scenarios -----------------------------------------------------------------------------------

Action = Callable[[Fleet, Device, random.Random], str]


class WeightedAction(Struct, frozen=True):
    """An action and its relative frequency."""

    act: Action
    weight: int


ACTIONS: Mapping[str, WeightedAction] = {
    "write": WeightedAction(write_entry, 100),
    "sync": WeightedAction(sync, 20),
    "say": WeightedAction(gossip_news, 8),
    "seal": WeightedAction(commit_segments, 4),
    "greet": WeightedAction(gossip_hello, 4),
    "cut": WeightedAction(toggle_link, 3),
    "arm": WeightedAction(schedule_crash, 4),
    "jump": WeightedAction(skew_clock, 3),
    "back-up": WeightedAction(back_up, 2),
    "roll-back": WeightedAction(roll_back, 2),
    "twin": WeightedAction(clone_device, 1),
    "flip": WeightedAction(corrupt_journal, 2),
    "unref": WeightedAction(delete_local_refs, 2),
    "overwrite": WeightedAction(overwrite, 2),
    "delete": WeightedAction(delete, 2),
    "replay": WeightedAction(replay, 2),
    "forge": WeightedAction(forge, 2),
    "fork": WeightedAction(fork, 1),
    "strip": WeightedAction(strip_remote_signatures, 2),
    "rewrite": WeightedAction(strip_local_signatures, 6),
    "occupy": WeightedAction(block_ref, 2),
}


def generate_scenario(seed: int, count: int) -> list[Step]:
    """Return random steps. Each seed has its own weights, so some faults often coincide."""
    rng = random.Random(seed)
    names = [*ACTIONS]
    work = {"write", "sync"}
    weights = [
        action.weight * (1 if name in work else rng.choice((0, 1, 1, 4)))
        for name, action in ACTIONS.items()
    ]
    return [
        Step(rng.randrange(DEVICES_MAX), name, rng.randrange(10_000))
        for name in rng.choices(names, weights, k=count)
    ]


def perform(fleet: Fleet, step: Step) -> str:
    """Perform a step and return a description of it."""
    fleet.time_ms += 1000 + 6 * step.number
    fleet.count[step.act] += 1
    device = fleet.devices[step.device % len(fleet.devices)]
    try:
        return ACTIONS[step.act].act(fleet, device, random.Random(f"{step.act} {step.number}"))
    except Crash:
        device.close()
        return "crashes"
    except WaggleError as error:
        fleet.count[f"error: {error.code}"] += 1
        return f"gets the error {error.code!r}: {error.message}"
