"""The answers that a table's row offers, and the reason for its doubt."""

from __future__ import annotations

import json

import pytest

from waggle.agents.tables.table_result import DecidedRow, RowAnswer, RowStatus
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
    assert table_rows.list_allowed_values(json.dumps(schema)) == values


def test_values_that_nobody_gave_fill_the_remaining_digits() -> None:
    row = build_row("open", 3, 2, 1)
    missing = table_rows.list_missing_values(row, [True, "1", *range(20)])
    choices = table_rows.list_choices(row, missing)
    assert [choice.candidate or choice.text for choice in choices[:5]] == [
        "c0", "c1", "true", '"1"', "2",
    ]  # fmt: skip
    assert len(choices) == table_rows.DIGIT_KEYS
    assert choices[0].support == "ant (2 times) · 70 % confident"


@pytest.mark.parametrize(
    ("row", "reason"),
    [
        (build_row("open", 3, 2, 1), "The agents disagree, 2 to 1"),
        (build_row("open", 3, 1), "Only 1 of 3 samples gave a usable answer"),
        (build_row("decided", 2, 2), "No agent disagrees, and the stated confidence is 70 %"),
    ],
)
def test_doubt_is_explained(row: DecidedRow, reason: str) -> None:
    assert table_rows.explain_doubt(row) == reason
