"""The margin of a step compares its chosen answer with the strongest other one."""

from __future__ import annotations

import pytest
from tests.support.votes.ballots import make_candidate

from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_tally import Conclusion, Tally
from waggle.interfaces.web.chain_page import Margin, measure_margin


@pytest.mark.parametrize(
    ("samples", "chosen", "failed", "margin", "is_close"),
    [
        ({}, "", "", Margin(0, 0), False),
        ({"a": 2}, "a", "", Margin(2, 0), False),
        ({"a": 3, "b": 1, "c": 1}, "a", "", Margin(3, 1), False),
        ({"a": 4, "b": 2}, "a", "", Margin(4, 2), True),
        ({"a": 2, "b": 2}, "", "", Margin(2, 2), True),
        ({"a": 3, "b": 1}, "b", "", Margin(1, 3), True),  # a person overruled the count
        ({"a": 3, "b": 2}, "b", "a", Margin(2, 0), False),
    ],
)
def test_margin(
    samples: dict[str, int], chosen: str, failed: str, margin: Margin, *, is_close: bool
) -> None:
    conclusions = tuple(
        Conclusion(answers=(make_candidate(name),), samples=count, has_passed=name != failed)
        for name, count in samples.items()
    )
    answer = make_candidate(chosen) if chosen else None
    measured = measure_margin(AnswerDecision(chosen=answer, tally=Tally(conclusions=conclusions)))
    assert (measured, measured.is_close) == (margin, is_close)
