"""The answers that a table's row offers, and the reason for its doubt."""

from __future__ import annotations

import json

import pytest

from waggle.agents.tables.table_result import DecidedRow, RowAnswer, RowStatus
from waggle.core.votes.typed_answers import list_allowed_values
from waggle.interfaces.web import table_rows


def build_row(status: RowStatus, samples: int, *votes: int) -> DecidedRow:
    answers = tuple(
        RowAnswer(value=index, candidate=f"c{index}", agents=("ant",) * count, confidence=70)
        for index, count in enumerate(votes)
    )
    return DecidedRow(number=1, status=status, votes=votes[0], samples=samples, answers=answers)


@pytest.mark.parametrize(
    ("schema", "values"),
    [
        ({"enum": ["a", 1]}, ["a", 1]),
        ({"type": "boolean"}, [True, False]),
        ({"$ref": "#/$defs/Team", "$defs": {"Team": {"enum": ["a"]}}}, ["a"]),
        ({"anyOf": [{"const": "a"}, {"type": "null"}]}, ["a", None]),
        ({"anyOf": [{"const": "a"}, {"type": "integer"}]}, []),
        ({"$ref": "#"}, []),
        ({"type": "string"}, []),
    ],
)
def test_only_a_closed_schema_has_allowed_values(schema: object, values: list[object]) -> None:
    assert list_allowed_values(json.dumps(schema)) == values


def test_a_digit_means_the_same_value_whatever_the_answers() -> None:
    schema = json.dumps({"enum": [True, "1", 1, *range(2, 9), 0]})
    choices, _ = table_rows.list_choices(build_row("open", 3, 2, 1), schema)
    assert [choice.candidate or choice.text for choice in choices[:4]] == ["true", '"1"', "c1", "2"]
    leader = choices[-1]
    assert [choice for choice in choices if choice.is_leading] == [leader]
    assert (leader.support, leader.is_tied) == ("ant (2 times) · 70 % sure", False)


@pytest.mark.parametrize(("count", "buttons", "listed"), [(9, 9, 0), (12, 12, 12), (25, 10, 25)])
def test_every_allowed_value_can_be_chosen(count: int, buttons: int, listed: int) -> None:
    schema = json.dumps({"enum": list(reversed(range(count)))})
    choices, suggestions = table_rows.list_choices(build_row("open", 1, 1), schema)
    assert (len(choices), len(suggestions)) == (buttons, listed)


@pytest.mark.parametrize(("vote_on", "differing"), [((), ["b", "c"]), (("a", "c"), ["c"])])
def test_a_grid_marks_the_fields_that_differ_and_count(vote_on: tuple, differing: list) -> None:
    values = [{"a": 1, "b": 1, "c": ["x", "y"]}, {"a": 1, "b": True}]
    grid = table_rows.build_grid([table_rows.AnswerButton(value=v) for v in values], "", vote_on)
    assert [line.name for line in grid if line.differs] == differing
    assert [line.cells for line in grid] == [["1", "1"], ["1", "yes"], ["x\ny", "(not given)"]]


@pytest.mark.parametrize(
    ("row", "reason"),
    [
        (build_row("open", 3, 2, 1), "The models disagree, 2 to 1."),
        (build_row("open", 2, 1, 1), "The vote is tied, 1 to 1."),
        (build_row("open", 3, 1), "Only 1 of 3 attempts gave a usable answer."),
        (build_row("decided", 2, 2), ""),
    ],
)
def test_doubt_is_explained(row: DecidedRow, reason: str) -> None:
    assert table_rows.explain_doubt(row) == reason
