"""The finding and the criteria that compare candidates: a table of cases, and their laws."""

from __future__ import annotations

from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace
from tests.support.votes.ballots import FAILED, make_tally
from tests.support.votes.comparisons import PERCENT, VERIFIED, Changes, compare, rank

from waggle.core.votes.ballot import CheckSummary
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.comparisons import Comparison
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.track_records import VoterGroup
from waggle.core.votes.verdicts import Verdict

BREAKS = {"checks": FAILED, "verdict": Verdict(kind="failed", broken_tests=("test_old",))}
UPDATE = Verdict(kind="needs_review", broken_tests=("test_old",))


BOTH_FAIL = (
    "a and b disagree about what the code should do: a fails b's test test_b, and b fails a's "
    "test test_a"
)
OUTDATED = "A test may be outdated. a and b each break test_old"
CASES: list[tuple[list[Comparison], Changes, str, bool, str]] = [
    ([], {"a": {}}, "none", False, "The only candidate"),
    ([compare("ab", "same change")], {"a": VERIFIED}, "agree", False, "a and b agree: they made"),
    ([compare("ab", "similar")], {"a": VERIFIED}, "agree", False, "pass each other's tests"),
    ([compare("ab", "similar", first_ran=0)], {}, "tie", False, "at random to break the tie"),
    ([compare("ab", "same change")], {"b": {"group": VoterGroup("model:a")}}, "tie", False, "tie"),
    (
        [compare("ab", obstacle="the setup failed")],
        {},
        "tie",
        False,
        "could not compare the candidates",
    ),
    (
        [compare("ab", "same change", "b")],
        {},
        "better",
        False,
        "a ranks first, because b fails a's test",
    ),
    ([compare("ab", fails="b")], {"b": VERIFIED}, "better", False, "a ranks first"),
    ([compare("ab", fails="b")], {"a": {"flags": ("x",)}}, "disagree", True, "b and a disagree"),
    ([compare("ab", fails="ab")], {"a": VERIFIED}, "disagree", True, BOTH_FAIL),
    ([compare("ab", fails="ab")], {"a": {"votes": (make_tally(3),)}}, "disagree", True, BOTH_FAIL),
    ([compare("ab", fails="ab", reviewer="r")], {}, "disagree", True, "no consistent preference"),
    (
        [compare("ab", fails="ab", reviewer="r", preferred="a")],
        {"b": VERIFIED},
        "disagree",
        False,
        f"{BOTH_FAIL}. The reviewer r preferred a's change, in both orders",
    ),
    (
        [compare("ab", adviser="r", suggested="b")],
        {"a": VERIFIED},
        "tie",
        False,
        "b ranks first on",
    ),
    ([compare("ab", "similar", adviser="r", suggested="b")], {}, "agree", False, "r preferred b"),
    ([compare("ab", fails="b", adviser="r", suggested="b")], {}, "disagree", True, "b and a dis"),
    (
        [compare("ab", fails="b", adviser="r", suggested="a")],
        {"a": {"flags": ("x",)}},
        "disagree",
        True,
        "r preferred a",
    ),
    (
        [compare("ab", fails="ab")],
        {"b": {"ruling_effect": RulingEffect.CHOSEN}},
        "none",
        False,
        "A person chose b's",
    ),
    ([compare("ab", fails="ab")], {"b": {"rejected": ""}}, "none", False, "not rejected"),
    ([compare("ab", fails="ab")], {"b": {"checks": FAILED}}, "better", False, "a leads with"),
    ([compare("ab", fails="ab")], {"c": {}}, "disagree", True, "disagree"),
    (
        [compare("ab", fails="ab"), compare("ac"), compare("bc")],
        {},
        "better",
        False,
        "c ranks first",
    ),
    (
        [compare("ab", "same change"), compare("ac"), compare("bc")],
        {"a": VERIFIED, "c": VERIFIED},
        "agree",
        False,
        "a and b agree: they made the same change. c solved the task differently",
    ),
    (
        [compare("ab", "same change"), compare("ac", fails="a"), compare("bc", fails="b")],
        {},
        "better",
        False,
        "c ranks first",
    ),
    (
        [compare("ab", "different files"), compare("ac"), compare("bc")],
        {},
        "tie",
        False,
        "c ranks first because its change is closer to those of other agents",
    ),
    ([], {"a": {**BREAKS, "verdict": UPDATE}, "b": BREAKS}, "outdated_test", True, "outdated"),
    ([], {"a": {"verdict": UPDATE}, "b": BREAKS, "c": {}}, "outdated_test", True, OUTDATED),
    (
        [],
        {"a": {"verdict": replace(UPDATE, approved_by="r")}, "b": BREAKS},
        "better",
        False,
        "a leads with",
    ),
    ([], {"a": BREAKS, "b": {**BREAKS, "group": VoterGroup("model:a")}}, "none", False, "No cand"),
    (
        [],
        {"a": {}, "b": {"checks": CheckSummary(failed=1, breaks=1), "verdict": UPDATE}},
        "none",
        False,
        "needs review",
    ),
]


@pytest.mark.parametrize(("pairs", "changes", "kind", "needs_person", "text"), CASES)
def test_finding_says_what_was_observed(
    pairs: list[Comparison], changes: Changes, kind: str, text: str, *, needs_person: bool
) -> None:
    for task in "tuvw":  # each has another random order
        outcome = rank(pairs, changes, task)
        assert (outcome.finding.kind, outcome.finding.needs_person) == (kind, needs_person)
        assert text in outcome.finding.line
        assert outcome.said == outcome.finding.line


def test_clones_of_one_family_count_once() -> None:
    pairs = [compare("ab", "same change"), compare("ac"), compare("bc")]
    outcome = rank(pairs, {"b": {"group": VoterGroup("model:a")}})
    assert [place.by for place in outcome.places] == ["lot", "lot", "last"]
    assert outcome.finding.level == "same files"


def test_riskiest_finding_sorts_first() -> None:
    findings = [
        RankingFinding(kind="disagree", level="similar", needs_person=True),
        RankingFinding(level="different files"),
        RankingFinding(level="same files", source_lines=9),
        RankingFinding(level="same files", source_lines=2),
        RankingFinding(level="similar", source_lines=99),
        RankingFinding(level="same change"),
    ]
    keys = [finding.sort_key for finding in findings]
    assert keys == sorted(set(keys))


@st.composite
def races(draw: st.DrawFn) -> tuple[list[Comparison], Changes]:
    names = "abcd"[: draw(st.integers(2, 4))]
    pairs = [
        compare(
            first + second,
            draw(st.sampled_from(sorted(PERCENT))),
            draw(st.sampled_from(["", "", first, second, first + second])),
            preferred=draw(st.sampled_from([None, None, first, second])),
        )
        for first, second in combinations(names, 2)
    ]
    traits = [{}, VERIFIED, {"flags": ("x",)}, {"votes": (make_tally(1),)}, {"checks": FAILED}]
    return pairs, {name: draw(st.sampled_from(traits)) for name in names}


@given(races())
def test_advice_settles_nothing(race: tuple[list[Comparison], Changes]) -> None:
    pairs, changes = race
    plain = rank([replace(pair, preferred=None) for pair in pairs], changes)
    advice = [
        replace(pair, preferred=None, adviser="r", suggested=pair.preferred) for pair in pairs
    ]
    advised = rank(advice, changes)
    assert advised.finding.needs_person or not plain.finding.needs_person
    assert advised.places[0].candidate.checks == plain.places[0].candidate.checks


@given(races())
def test_winner_that_fails_a_passing_rivals_test_needs_the_reviewer_or_a_person(
    race: tuple[list[Comparison], Changes],
) -> None:
    outcome = rank(*race)
    unsettled = [
        side
        for side in (outcome.winner.comparisons if outcome.winner else ())
        if side.failed
        and race[1][side.rival].get("checks") != FAILED
        and side.pair.preferred != outcome.winner.id
    ]
    assert outcome.finding.needs_person == bool(unsettled)
    assert not unsettled or outcome.finding.kind == "disagree"


@given(races())
def test_ranking_ignores_which_side_of_a_comparison_comes_first(
    race: tuple[list[Comparison], Changes],
) -> None:
    pairs, changes = race
    swapped = [
        replace(
            pair,
            first=pair.second,
            second=pair.first,
            first_failed=pair.second_failed,
            second_failed=pair.first_failed,
        )
        for pair in pairs
    ]
    before, after = rank(pairs, changes), rank(swapped, changes)
    assert [(p.candidate.id, p.by) for p in before.places] == [
        (p.candidate.id, p.by) for p in after.places
    ]
    assert before.finding == after.finding
