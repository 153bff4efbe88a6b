"""Which changes of a task's text count, and what they do to the ranking."""

from __future__ import annotations

import pytest
from tests.support.votes.ballots import FAILED
from tests.support.votes.comparisons import compare, rank

from waggle.core.winners.text_versions import hash_text


def test_hash_is_the_same_in_every_version() -> None:
    assert hash_text("Do\n- [x] it", "now") == "24974c8df0ad890dbe406e84f9af60ca"


@pytest.mark.parametrize(
    ("first", "second", "is_same"),
    [
        (("a  b\r\n", ""), (" a\nb", " "), True),
        (("- [ ] a\n 1. [ ] b", ""), ("- [x] a\n 1. [X] b", ""), True),
        (("return a[x]", ""), ("return a[ ]", ""), False),
        (("a b", ""), ("ab", ""), False),
        (("a", ""), ("a", "note"), False),
    ],
)
def test_only_white_space_and_ticks_are_ignored(
    first: tuple[str, str], second: tuple[str, str], *, is_same: bool
) -> None:
    assert (hash_text(*first) == hash_text(*second)) is is_same


def test_outdated_candidate_is_no_rival_and_ranks_only_above_failures() -> None:
    outcome = rank(
        [compare("ab", fails="b")], {"a": {"is_outdated": True}, "c": {"checks": FAILED}}
    )
    assert [place.candidate.id for place in outcome.places] == ["b", "a", "c"]
    assert not outcome.finding.needs_person
    assert "a's change is out of date" in outcome.said
