"""The question benchmark: narrowing candidates by answers."""

from __future__ import annotations

from bench.ranking.question import (
    MeasuredTask,
    apply_questions,
    format_rows,
)

TRIED = MeasuredTask(
    right={"1": True, "2": False, "3": False},
    weight={"1": 1, "2": 1, "3": 1},
    outcomes=[("f(1)", {"1": "a", "2": "a", "3": "b"}), ("f(2)", {"1": "a", "2": "b", "3": "b"})],
    truth={"f(1)": "a", "f(2)": "a"},
)


def test_answers_keep_only_agreeing_candidates() -> None:
    assert apply_questions(TRIED, ["1", "2", "3"], 0, None) == ["1", "2", "3"]
    assert apply_questions(TRIED, ["1", "2", "3"], 1, None) == ["1", "2"]
    assert apply_questions(TRIED, ["1", "2", "3"], 3, None) == ["1"]
    assert len(list(format_rows([TRIED], 20, 1))) == 5
