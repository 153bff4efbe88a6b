"""The control that a schema implies, and the value that each control submits."""

from __future__ import annotations

import json

import pytest

from waggle.core.votes.answer_schemas import read_value
from waggle.core.votes.typed_answers import spell_typed_answer
from waggle.interfaces.web.answer_form import build_control, build_record_text, has_unseen_rules
from waggle.interfaces.web.question_view import split_typed_answer

RECORD = {
    "type": "object",
    "properties": {
        "name": {"type": "string"},
        "size": {"type": ["number", "null"]},
        "kind": {"enum": ["1", 1]},
        "note": {"type": "string"},
    },
    "required": ["name", "size", "kind"],
}


@pytest.mark.parametrize(
    ("schema", "kind"),
    [
        ({"type": "boolean"}, "choice"),
        ({"type": "integer"}, "integer"),
        ({"type": "string"}, "text"),
        ({"type": ["number", "null"]}, "json"),
        ({"type": "object"}, "json"),
        ({"type": "array", "items": RECORD}, "json"),
        ({"$ref": "#/$defs/a", "$defs": {"a": RECORD}}, "record"),
        ({"anyOf": [{"type": "null"}, RECORD]}, "json"),
        ({**RECORD, "required": ["other"]}, "json"),
        ({"properties": {"tags": {"type": "array"}}}, "json"),
    ],
)
def test_a_schema_implies_its_control(schema: object, kind: str) -> None:
    assert build_control(json.dumps(schema)).kind == kind


def test_each_button_submits_its_own_value_in_the_spelling_of_the_command() -> None:
    values = [True, False, None, 1, "1", "yes", "true", "Ship it", "Done.", "**a**", "", "a\n"]
    schema = json.dumps({"enum": values})
    options = build_control(schema).options
    stored = [spell_typed_answer(option.text, schema) for option in options]
    assert json.dumps([read_value(text, schema) for text in stored]) == json.dumps(values)
    assert "Ship it" in stored
    assert len({option.label for option in options}) == len(values)


@pytest.mark.parametrize(
    ("texts", "record"),
    [
        (
            ["42", "0.10", '"1"', "a\r\nb\r\n"],
            '{"name": "42", "size": 0.1, "kind": "1", "note": "a\\nb"}',
        ),
        (["", "", "1", ""], '{"name": "", "size": null, "kind": 1}'),
        (["", "many", "", ""], '{"name": "", "size": "many"}'),
    ],
)
def test_a_record_has_the_values_of_its_controls(texts: list[str], record: str) -> None:
    schema = json.dumps(RECORD)
    parts = zip(build_control(schema).parts, texts, strict=True)
    assert build_record_text(schema, {part.form_name: [text] for part, text in parts}) == record


def test_a_schema_is_shown_if_it_says_more_than_its_control() -> None:
    described = {"oneOf": [{"const": "a", "description": "It deletes all"}, {"const": "b"}]}
    schemas = map(json.dumps, (RECORD, {"type": "integer", "minimum": 1}, described))
    shown = [has_unseen_rules(schema, build_control(schema)) for schema in schemas]
    assert shown == [False, True, True]


def test_a_premise_loses_only_the_wrapping_of_its_value() -> None:
    record, schema = '{"sure": true}', '{"type": "object"}'
    value, rest = split_typed_answer(f"```json\n{record}\n```", record, schema)
    assert value is not None
    assert ([(name, part.text) for name, part in value.fields], rest) == ([("sure", "Yes")], "")
    assert split_typed_answer(f"{record}\n\nI guessed.", record, schema)[1] == "I guessed."
    assert split_typed_answer("true", "true", '{"enum": ["true", "no"]}') == (None, "true")
