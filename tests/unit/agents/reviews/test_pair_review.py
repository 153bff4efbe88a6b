"""How the answer of a pair review is read. tests/e2e/race/test_pair_review.py has the protocol."""

from __future__ import annotations

import pytest
from tests.support.votes.ballots import make_tally
from tests.support.votes.comparisons import VERIFIED, compare, rank

from waggle.agents.reviews.pair_review import (
    combine_answers,
    parse_pair_answer,
)
from waggle.core.votes.review_order import find_pair_to_review


@pytest.mark.parametrize(
    ("message", "number"),
    [
        ("Why.\n2", 2),
        ("Why.\n\n**1**\n", 1),
        ("Why.\n```\n0\n```", 0),
        ("Why.\nAnswer: Change 2.", 2),
        ("Why.\n3", None),
        ("Why.\n12", None),
        ("Why.\n1 or 2", None),
        ("I would not take change 1", None),
        ("1\nOn second thought, I cannot tell.", None),
        ("Why.\nAPPROVE", None),
        ("", None),
    ],
)
def test_only_a_last_line_with_nothing_but_a_choice_counts(
    message: str, number: int | None
) -> None:
    answer = parse_pair_answer(message, "ab")
    assert (answer and answer.number) == number


def test_the_reason_names_the_authors() -> None:
    message = "Change 2 loses a cent,\nand change 1 does not.\n1"
    assert parse_pair_answer(message, "ab").reason == "b loses a cent, and a does not."


@pytest.mark.parametrize(
    ("text", "defect", "question"),
    [
        ("Why.\nDEFECT: change 2 fails\non 0.", "b fails on 0.", ""),
        ("Why.\n- **Choice:** Round up?\nDEFECT: none", "", "Round up?"),
        ("Why. CHOICE:\nRound up?", "", "Round up?"),
        ("Round up?\nKIND: choice", "", "Round up?"),
        ("Why.\nChoice: Change 1", "", ""),
        ("It is no defect: both work.\nChoices differ.", "", ""),
    ],
)
def test_the_kind_of_the_difference(text: str, defect: str, question: str) -> None:
    answer = parse_pair_answer(f"{text}\n1", "ab")
    assert (answer.defect, answer.question) == (defect, question)


@pytest.mark.parametrize(
    ("fails", "messages", "needs_person", "text"),
    [
        ("ab", ("2", "1"), False, "preferred b"),
        ("ab", ("DEFECT: 5\n2", "1"), False, "preferred b"),
        ("ab", ("DEFECT: 5\n2", "CHOICE: Up?\n1"), True, "preferred b"),
        ("ab", ("CHOICE: Up?\n0", "0"), True, "preferred neither"),
        ("b", ("CHOICE: Up?\n2", "1"), False, "preferred b"),
        ("", ("CHOICE: Up?\n2", "1"), False, "preferred b"),
        ("", ("CHOICE: Up?\n0", "1"), False, "no consistent preference"),
    ],
)
def test_only_a_choice_with_contradicting_tests_waits(
    fails: str, messages: tuple[str, str], text: str, *, needs_person: bool
) -> None:
    pair = find_pair_to_review(rank([compare("ab", "similar", fails)], {"a": VERIFIED}))
    answers = [parse_pair_answer(message, "ab") for message in messages]
    outcome = rank([combine_answers(pair, *answers, "r", is_adviser=False)], {"a": VERIFIED})
    assert outcome.finding.needs_person == needs_person
    assert text in outcome.finding.line
    assert outcome.winner.id == ("b" if text == "preferred b" else "a")
    assert outcome.finding.question == ("Up?" if "CHOICE" in "".join(messages) else "")
    assert find_pair_to_review(outcome) is None


def test_the_same_change_is_compared_once_but_a_judge_follows_an_adviser() -> None:
    assert find_pair_to_review(rank([compare("ab", "same change")], {})) is None
    pairs = [compare("ab", adviser="r", suggested="a"), compare("ac"), compare("bc", "same change")]
    outcome = rank(pairs, {"a": {"votes": (make_tally(3),)}})
    assert find_pair_to_review(outcome, is_adviser=True) is None
    assert find_pair_to_review(outcome) is not None
