"""How the answer of a pair review is read. tests/e2e/race/test_pair_review.py has the protocol."""

from __future__ import annotations

import pytest

from waggle.agents.reviews.pair_review import parse_choice_and_reason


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
    assert parse_choice_and_reason(message, ["a", "b"])[0] == number


def test_the_reason_names_the_authors() -> None:
    message = "Change 2 loses a cent,\nand change 1 does not.\n1"
    assert parse_choice_and_reason(message, ["a", "b"])[1] == "b loses a cent, and a does not."
