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
    choices, suggestions = table_rows.list_choices(build_row("open", 3, 2, 1), schema)
    assert [choice.candidate or choice.text for choice in choices[:4]] == ["true", '"1"', "c1", "2"]
    (leader,) = choices[table_rows.DIGIT_KEYS :]
    assert [choice for choice in choices if choice.is_leading] == [leader]
    assert (leader.support, suggestions) == ("ant (2 times) · 70 % confident", ["8"])


def test_a_record_marks_the_fields_that_differ() -> None:
    values = [{"a": 1, "b": 1, "c": 1}, {"a": 1, "b": True}]
    answers = tuple(RowAnswer(value=v, candidate="c", agents=(), confidence=None) for v in values)
    choices, _ = table_rows.list_choices(DecidedRow(number=1, status="open", answers=answers), "")
    assert choices[0].fields == [('"a": 1', False), ('"b": 1', True), ('"c": 1', True)]


@pytest.mark.parametrize(
    ("row", "reason"),
    [
        (build_row("open", 3, 2, 1), "The models disagree, with 2 to 1 votes."),
        (build_row("open", 3, 1), "Only 1 of 3 attempts gave a usable answer."),
        (build_row("decided", 2, 2), "No model disagrees, and the stated confidence is 70 %."),
    ],
)
def test_doubt_is_explained(row: DecidedRow, reason: str) -> None:
    assert table_rows.explain_doubt(row) == reason
