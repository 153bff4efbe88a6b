"""Whose rulings count depends only on the statements, and not on the order of their arrival."""

from __future__ import annotations

import random
from collections.abc import Sequence

import pytest
from msgspec import Struct
from tests.conftest import Forger, World
from tests.support.logstore.trust_decisions import OPERATOR, open_with_settings
from tests.support.properties.worlds import key, public

from waggle.core.log.format.entry import Body
from waggle.core.log.format.sshsig import format_public_key
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import trust
from waggle.core.log.view.trust import AdoptOperator, Distrust, Trust
from waggle.core.votes import rulings
from waggle.core.votes.candidate_entries import Candidate
from waggle.core.votes.rulings import Rejection

DEVICES = range(5)
"""The reader's own operator signs on device 0, and each other device has its own."""
TASK = "a" * 64
UNSIGNED = {"operator": "", "signature": ""}
CUT_SEQ = 2
"""A cut keeps two entries: the first answer and the first change that the device has rejected."""


class Said(Struct, frozen=True):
    """A trust decision of one device's operator about another device."""

    by: int
    about: int
    verb: str


def find_reach(history: Sequence[Said]) -> dict[int, tuple[int, bool]]:
    """Return the distance of each operator that counts, and whether its device was cut."""
    reach = {0: (0, False)}
    settled = {0}
    cut = set()
    for distance in DEVICES:
        speakers = {device for device, state in reach.items() if state == (distance, False)}
        for device in set(DEVICES) - settled:
            verbs = [said.verb for said in history if said.by in speakers and said.about == device]
            if set(verbs) <= {"cut"}:
                cut.update([device] if verbs else [])
                continue
            settled.add(device)
            since_hear = " ".join(verbs).rpartition("hear")[2].split()
            if "hear" in verbs and "distrust" not in since_hear:
                reach[device] = distance + 1, device in cut or "cut" in since_hear
    return reach


def find_limits(history: Sequence[Said], reach: dict[int, tuple[int, bool]]) -> dict[int, int]:
    """Return the last accepted seq of each device about which a full operator has decided."""
    limits = {"trust": trust.UNLIMITED_SEQ, "cut": CUT_SEQ, "distrust": 0}
    return {
        said.about: limits[said.verb]
        for said in history
        if said.verb in limits and reach.get(said.by) in {(0, False), (1, False)}
    }


class Log:
    """The log of one device, which arrives entry by entry."""

    def __init__(self, space: LocalSpace, number: int) -> None:
        self.forger = Forger(space.objects, bytes([number + 1]) * 32)
        self.lines: list[bytes] = []
        self.arrived = 0
        self.parents: tuple[str, ...] = ()

    def append(self, body: Body) -> str:
        self.lines.append(self.forger.make_line(body))
        return self.forger.compute_ids(self.lines)[-1]

    def deliver(self, count: int) -> None:
        start = self.arrived
        before = self.forger.compute_ids(self.lines)[start - 1] if start else None
        lines = self.lines[start : start + count]
        oid = self.forger.write_segment(lines, first=start + 1, before=before, parents=self.parents)
        self.forger.set_ref(oid)
        self.parents = (oid,)
        self.arrived += len(lines)


def draw_history(rng: random.Random) -> list[Said]:
    """Return a chain of delegations with gaps, mixed with any other decisions."""
    history = [Said(device - 1, device, "hear") for device in DEVICES[1:] if rng.random() < 0.9]
    for _ in range(rng.randrange(7)):
        verb = rng.choice(["hear", "hear", "trust", "cut", "distrust"])
        history.append(Said(rng.choice(DEVICES), rng.choice(DEVICES[1:]), verb))
    rng.shuffle(history)
    return history


def build_decision(said: Said, replica: str, made_ms: int) -> trust.TrustDecision:
    fields = {"replica": replica, "made": made_ms, **UNSIGNED}
    unsigned = {
        "hear": AdoptOperator(signer=format_public_key(public(OPERATOR + said.about)), **fields),
        "trust": Trust(**fields),
        "cut": Distrust(last=CUT_SEQ, **fields),
        "distrust": Distrust(last=0, **fields),
    }
    return sign_statement(key(OPERATOR + said.by), unsigned[said.verb], "main")


@pytest.mark.parametrize("seed", range(40))
def test_rulings_and_trust_match_the_oracle_in_any_order_of_arrival(
    world: World, seed: int
) -> None:
    rng = random.Random(seed)
    space = open_with_settings(world)
    logs = [Log(space, device) for device in DEVICES]
    author = Log(space, len(logs))
    rejections = []
    for device, log in enumerate(logs):
        for seq, is_answer in enumerate([True, False, True, False], 1):
            content = {"text": "7"} if is_answer else {"commit": "c" * 40}
            candidate = author.append(Candidate(task=TASK, result="d" * 32, **content))
            rejection = Rejection(task=TASK, candidate=candidate, made=1, **UNSIGNED)
            log.append(sign_statement(key(OPERATOR + device), rejection, "main"))
            rejections.append((candidate, device, seq, is_answer))
    history = draw_history(rng)
    for made_ms, said in enumerate(history, 1):
        logs[said.by].append(build_decision(said, logs[said.about].forger.replica, made_ms))

    while pending := [log for log in (*logs, author) if log.arrived < len(log.lines)]:
        rng.choice(pending).deliver(rng.choice([1, 3, 20]))
        space.discover_logs()
        space.refresh_view()

    reach = find_reach(history)
    limits = find_limits(history, reach)
    expected = set()
    for candidate, device, seq, is_answer in rejections:
        if device not in reach or seq > limits.get(device, seq):
            continue
        distance, is_cut = reach[device]
        if distance <= 1 or (is_answer and (not is_cut or seq <= CUT_SEQ)):
            expected.add(candidate)
    db = space.refresh_view()
    assert rulings.get_rejections(db, TASK).keys() == expected, history
    in_force = trust.load_device_decisions(db).effective
    assert {replica: decision.limit for replica, decision in in_force.items()} == {
        logs[device].forger.replica: limit for device, limit in limits.items()
    }
    digest = space.view.compute_digest()
    space.updater.rebuild_view()
    assert space.view.compute_digest() == digest
