"""The question benchmark: extracting examples from tasks, and narrowing candidates by answers."""

from __future__ import annotations

from bench.ranking.question import (
    MeasuredTask,
    apply_questions,
    format_rows,
    parse_examples,
)

TASK = {
    "entry_point": "split",
    "prompt": "def split(n):\n    '''\n    >>> split(4)\n    [2, 2]\n    split(2) == [1, 1]\n'''",
}
TRIED = MeasuredTask(
    right={"1": True, "2": False, "3": False},
    weight={"1": 1, "2": 1, "3": 1},
    outcomes=[("f(1)", {"1": "a", "2": "a", "3": "b"}), ("f(2)", {"1": "a", "2": "b", "3": "b"})],
    truth={"f(1)": "a", "f(2)": "a"},
)


def test_examples_are_the_tests_that_agents_see() -> None:
    assert parse_examples(TASK) == [("split(4)", "[2, 2]"), ("split(2)", "[1, 1]")]


def test_answers_keep_only_agreeing_candidates() -> None:
    assert apply_questions(TRIED, ["1", "2", "3"], 0, None) == ["1", "2", "3"]
    assert apply_questions(TRIED, ["1", "2", "3"], 1, None) == ["1", "2"]
    assert apply_questions(TRIED, ["1", "2", "3"], 3, None) == ["1"]
    assert len(list(format_rows([TRIED], 20, 1))) == 5
