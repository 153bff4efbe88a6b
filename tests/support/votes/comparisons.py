"""Comparisons of candidates as plain values, and the ranking that follows from them."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace
from tests.support.votes.ballots import PASSED, make_candidate, make_ruling

from waggle.core.votes.ballot import Ballot
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.comparisons import Comparison, FailedTest, split_into_sides
from waggle.core.votes.outcome import (
    Outcome,
    parse_rule_expression,
    rank_candidates,
    rank_with_advice,
)
from waggle.core.votes.rules import DEFAULT_RULE
from waggle.core.votes.verdicts import Verdict

PERCENT = {"same change": 100, "similar": 60, "same files": 20, "different files": 0}
VERIFIED = {"verdict": Verdict(kind="verified")}
Changes = dict[str, dict[str, object]]


def compare(pair: str, level: str = "same files", fails: str = "", **fields: object) -> Comparison:
    """Compare the two candidates that `pair` names. Those in `fails` fail the other's test."""
    first, second = pair
    failed = {
        name: (FailedTest(test=f"test_{other}", assertion="1 != 2"),) if name in fails else ()
        for name, other in (pair, pair[::-1])
    }
    body = Comparison(
        first=first,
        second=second,
        level=level,
        similarity=PERCENT[level],
        first_ran=1,
        second_ran=1,
        first_failed=failed[first],
        second_failed=failed[second],
    )
    return replace(body, **fields)


def rank(pairs: list[Comparison], changes: Changes, task: str = "t") -> Outcome:
    sides = split_into_sides(pairs)
    candidates = tuple(
        make_candidate(
            name,
            comparisons=tuple(sides.get(name, ())),
            **{"checks": PASSED, **changes.get(name, {})},
        )
        for name in sorted({*sides, *changes})
    )
    rulings = tuple(
        make_ruling(item.id) for item in candidates if item.ruling_effect == RulingEffect.CHOSEN
    )
    return rank_with_advice(
        partial(rank_candidates, Ballot(task, candidates, rulings)),
        parse_rule_expression(DEFAULT_RULE),
    )
