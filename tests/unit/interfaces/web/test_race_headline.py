"""A race's page names a winner only if there is one, and is green only if nothing is against it."""

from __future__ import annotations

import pytest
from tests.support.votes.ballots import FAILED
from tests.support.votes.comparisons import VERIFIED, Changes, compare, rank

from waggle.core.votes.ballot import UNTESTED
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.comparisons import Comparison
from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.web.race_headline import build_headline

CHOSEN = {**VERIFIED, "ruling_effect": RulingEffect.CHOSEN}
IN_REVIEW = {"verdict": Verdict(kind="needs_review")}
CASES: list[tuple[list[Comparison], Changes, str, str]] = [
    ([compare("ab", fails="b")], {"a": VERIFIED}, "Winner: a", "good"),
    ([compare("ab", "same change")], {"a": VERIFIED}, "Winner: a", "good"),
    ([], {"a": {"verdict": Verdict(kind="unverified")}}, "a's change", "plain"),
    ([compare("ab", fails="ab")], {"b": CHOSEN}, "Winner: b", "plain"),
    ([], {"a": {**CHOSEN, "checks": FAILED}}, "a's change", "plain"),
    ([compare("ab")], {}, "Tie: 2 candidates pass the same tests", "warn"),
    ([compare("ab", fails="ab")], {}, "No winner yet: this needs your decision", "warn"),
    ([], {"a": {"checks": FAILED}, "b": {"checks": FAILED}}, "No winner", "bad"),
    ([], {"a": {**VERIFIED, "rejected": "no"}}, "a's change is not accepted", "bad"),
    (
        [],
        {"a": {**VERIFIED, "is_outdated": True}},
        "No winner: the task was edited after these changes were made",
        "warn",
    ),
    ([], {"a": {"checks": UNTESTED}}, "a's change: no tests have run on it", "warn"),
    ([], {"a": IN_REVIEW}, "a's change: needs review", "warn"),
    ([], {"a": {**IN_REVIEW, "checks": FAILED}}, "No winner yet: a's change needs review", "warn"),
]


@pytest.mark.parametrize(("pairs", "changes", "title", "tone"), CASES)
def test_the_headline_of_a_finished_race(
    pairs: list[Comparison], changes: Changes, title: str, tone: str
) -> None:
    headline = build_headline(rank(pairs, changes), "finished")
    assert (headline.title, headline.tone) == (title, tone)


def test_an_unfinished_race_has_a_winner_only_by_a_decision() -> None:
    assert "running" in build_headline(rank([], {"a": VERIFIED}), "running").title
    assert "stopped" in build_headline(rank([], {"a": VERIFIED}), "stopped").title
    assert build_headline(rank([], {"a": CHOSEN}), "running").title == "a's change"


def test_a_failure_above_a_pass_asks_for_its_reason() -> None:
    chosen_failure = rank([], {"a": {**CHOSEN, "checks": FAILED}, "b": VERIFIED})
    assert build_headline(chosen_failure, "finished").is_order_surprising
    usual = rank([], {"a": {"checks": FAILED}, "b": VERIFIED})
    assert not build_headline(usual, "finished").is_order_surprising
