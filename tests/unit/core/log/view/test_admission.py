"""Acceptance of log entries, checked against a naive reference for arbitrary trust decisions."""

from __future__ import annotations

from random import Random

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.properties.reference_ranking import list_admitted_ids
from tests.support.properties.sample_ids import UNKNOWN_ID
from tests.support.properties.worlds import OPERATORS, SPACE, key, public

from waggle.base.utils.clock import DRIFT_MS_MAX, make_timestamp
from waggle.core.log.format.chain import Link
from waggle.core.log.format.entry import Agent, Envelope
from waggle.core.log.format.sshsig import format_public_key
from waggle.core.log.format.statements import find_rejection_reason, sign_statement
from waggle.core.log.view import trust
from waggle.core.log.view.trust import (
    UNLIMITED_SEQ,
    Admit,
    Distrust,
    Trust,
    TrustDecision,
    TrustDecisions,
    TrustPolicy,
    compute_trust_limits,
    count_accepted_entries,
    resolve_fork,
)

WALL_MS = 1_000_000
REPLICA, OTHER = "ab" * 16, "cd" * 16
BY = Agent(name="ann")


def make_link(seq: int, branch: int, ms: int) -> Link:
    envelope = Envelope(at=make_timestamp(ms, seq), by=BY, kind="task.add")
    return Link(seq, f"{branch:032x}{seq:032x}", b"", envelope)


def generate_chains(random: Random) -> list[list[Link]]:
    """Return one to three chains of a log. Some share a prefix, and some end in the future."""
    early = random.randrange(7)
    trunk = [
        make_link(n, 0, 0 if n <= early else WALL_MS * 9) for n in range(1, random.randrange(1, 9))
    ]
    chains = [trunk]
    for branch in range(1, random.choice((1, 1, 2, 3))):
        other = random.choice(chains)[: random.randrange(len(trunk) + 1)]
        ahead = any(item.envelope.at > make_timestamp(WALL_MS) for item in other)
        ms = WALL_MS * 9 if ahead else random.choice((0, WALL_MS * 9))
        more = random.randrange(len(other) + 1, len(other) + 4)
        chains.append(other + [make_link(n, branch, ms) for n in range(len(other) + 1, more)])
    random.shuffle(chains)
    return chains


def generate_decision(random: Random, ids: list[str]) -> TrustDecision:
    common = {
        "replica": random.choice((REPLICA, REPLICA, REPLICA, OTHER)),
        "made": random.randrange(4),
        "operator": random.choice(sorted(OPERATORS)),
        "signature": "",
    }
    kind = random.choice((Trust, Distrust, Admit))
    # Fields that belong to other kinds are ignored.
    return msgspec.convert(
        {**common, "last": random.randrange(9), "entry": random.choice(ids)}, kind
    )


def resolve(decisions: list[TrustDecision]) -> TrustDecisions:
    return trust.resolve_decisions(
        (item.KIND, item.replica, item.detail, item.made, item.operator, item.reason)
        for item in decisions
    )


@given(st.integers(0, 2**32 - 1), st.integers(0, 6))
def test_accepted_entries_match_reference_in_any_order(seed: int, decision_count: int) -> None:
    random = Random(seed)
    listed = random.random() < 0.5
    chains = generate_chains(random)
    ids = [UNKNOWN_ID, *(item.id for chain in chains for item in chain)]
    decisions = [generate_decision(random, ids) for _ in range(decision_count)]
    expected = list_admitted_ids(
        [[(item.id, item.envelope.at) for item in chain] for chain in chains],
        [item for item in decisions if item.replica == REPLICA],
        WALL_MS + DRIFT_MS_MAX,
        listed=not listed,
    )
    for _ in range(3):
        random.shuffle(decisions)
        random.shuffle(chains)
        limits = compute_trust_limits(
            TrustPolicy(listed=listed), resolve(decisions), REPLICA, OTHER
        )
        links, forked = resolve_fork(chains, limits.admits)
        accepted = links[: count_accepted_entries(links, limits, WALL_MS)]
        assert [item.id for item in accepted] == expected
        assert forked or links in chains


def test_own_and_listed_logs_are_trusted_without_decision() -> None:
    no_decisions = resolve([])
    strict = TrustPolicy(listed=True, trusted=frozenset({OTHER}))
    assert (
        compute_trust_limits(strict, no_decisions, REPLICA, own_replica=REPLICA).limit
        == UNLIMITED_SEQ
    )
    assert (
        compute_trust_limits(strict, no_decisions, OTHER, own_replica=REPLICA).limit
        == UNLIMITED_SEQ
    )
    assert compute_trust_limits(strict, no_decisions, "ef" * 16, own_replica=REPLICA).limit == 0
    assert (
        compute_trust_limits(TrustPolicy(), no_decisions, "ef" * 16, own_replica=REPLICA).limit
        == UNLIMITED_SEQ
    )


DISTRUST_DECISION = Distrust(
    replica=REPLICA,
    last=7,
    reason="a\nb",
    made=5,
    operator=format_public_key(public(10)),
    signature="",
)


def get_rejection(decision: TrustDecision, space: str = SPACE) -> str | None:
    return find_rejection_reason(decision, decision.get_bytes_to_sign(space), OPERATORS)


def test_decision_signed_by_operator_for_this_space_is_valid() -> None:
    assert get_rejection(sign_statement(key(10), DISTRUST_DECISION, SPACE)) is None


@pytest.mark.parametrize(
    "change",
    [{"last": 8}, {"made": 6}, {"replica": OTHER}, {"reason": "a"},
     {"operator": format_public_key(public(11))}, {"signature": "x"}],
)  # fmt: skip
def test_modified_decision_is_rejected(change: dict[str, object]) -> None:
    decision = sign_statement(key(10), DISTRUST_DECISION, SPACE)
    assert get_rejection(msgspec.structs.replace(decision, **change)) is not None


def test_decision_with_wrong_signer_space_or_kind_is_rejected() -> None:
    untrusted = msgspec.structs.replace(DISTRUST_DECISION, operator=format_public_key(public(12)))
    assert get_rejection(sign_statement(key(12), untrusted, SPACE)) is not None
    forged = msgspec.structs.replace(
        sign_statement(key(12), DISTRUST_DECISION, SPACE),
        operator=DISTRUST_DECISION.operator,
    )
    assert get_rejection(forged) is not None
    assert (
        get_rejection(
            sign_statement(key(10), DISTRUST_DECISION, SPACE),
            "elsewhere",
        )
        is not None
    )
    fields = {**msgspec.to_builtins(sign_statement(key(10), DISTRUST_DECISION, SPACE))}
    del fields["last"]
    assert get_rejection(Trust(**fields)) is not None
