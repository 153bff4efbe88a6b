"""A schema is applied as written or refused, and what earlier versions stored keeps working."""

import json

import pytest
from jsonschema import Draft202012Validator

from waggle.base.errors import WaggleError
from waggle.core.votes.answer_schemas import (
    accept_schema,
    compact_schema,
    decode_schema_file,
    read_recorded_value,
    read_value,
)

INTEGER = {"type": "integer"}
DRAFT_7 = {"$schema": "http://json-schema.org/draft-07/schema#"}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "cp1252"])
def test_a_file_is_decoded(encoding):
    text = '{"enum":["Köln"]}'
    warnings = []
    assert decode_schema_file(text.encode(encoding), warnings.append) == text
    assert bool(warnings) == (encoding == "cp1252")


def test_an_unknown_format_is_accepted_with_a_warning():
    warnings = []
    text = '{"items":{"format":"markdown"},"format":"date"}'
    assert accept_schema(text, warnings.append) == text
    assert ["does not know the format 'markdown'" in warning for warning in warnings] == [True]


@pytest.mark.parametrize(
    "wrapper",
    [
        {"name": "n", "strict": True, "schema": INTEGER},
        {"response_format": {"type": "json_schema", "json_schema": {"schema": INTEGER}}},
        {"type": "function", "function": {"name": "n", "parameters": INTEGER}},
        {"name": "n", "description": "d", "input_schema": INTEGER},
    ],
)
def test_a_wrapper_is_removed(wrapper):
    assert json.loads(compact_schema(json.dumps(wrapper))) == INTEGER


@pytest.mark.parametrize(
    "node", [INTEGER, {"enum": [1]}, {"const": 1}, {"$ref": "#/$defs/n"}, {"anyOf": [INTEGER]}]
)
def test_nullable_is_stored_so_that_any_validator_allows_null(node):
    stored = compact_schema(
        json.dumps({"items": {**node, "nullable": True}, "$defs": {"n": INTEGER}})
    )
    validator = Draft202012Validator(json.loads(stored))
    assert validator.is_valid([1, None])
    assert not validator.is_valid(["a"])
    assert compact_schema(stored) == stored


@pytest.mark.parametrize(
    ("schema", "hint"),
    [
        ({"city": "Lyon"}, "not an example"),
        ({"title": "Dune", "year": 1965}, "not an example"),
        ({"type": "object", "weight": 3}, "not an example"),
        ({"type": "invoice", "total": 3}, "Give a JSON Schema"),
        ({"model": "m", "responseSchema": INTEGER}, "only the schema"),
        ({"items": {"type": "object", "age": INTEGER}}, '"properties"'),
        ({"type": "object", "requried": ["a"]}, '"required"'),
        ({"items": {"tpye": "string"}}, '"type"'),
        ({"type": "string", "max_length": 3}, '"maxLength"'),
        ({"type": "integer", "min": 3}, '"minimum"'),
        ({**DRAFT_7, "prefixItems": [INTEGER]}, 'Remove "$schema"'),
        ({"pattern": "("}, "Give a JSON Schema"),
        ({"const": "\ud800"}, "Give a JSON Schema"),
    ],
)
def test_what_would_be_ignored_is_refused(schema, hint):
    with pytest.raises(WaggleError) as caught:
        compact_schema(json.dumps(schema))
    assert hint in caught.value.next_step


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        ({**INTEGER, "unit": "kg", "note": "net", "x-min": 3, "format": "int32"}, 1, "a"),
        ({**INTEGER, "$schema": "urn:own", "$id": "My count", "nullable": False}, 1, None),
        ({**INTEGER, "maximum": float("inf"), "default": float("nan")}, 1, "a"),
        ({"anyOf": [INTEGER, {"type": "null"}], "nullable": True}, None, "a"),
        ({"const": {"nullable": True, "type": "a"}}, {"type": "a", "nullable": True}, {}),
        ({"$ref": "#/components/Größe", "components": {"Größe": INTEGER}}, 1, "a"),
        ({"pattern": r"^(?P<n>a{,2})\Z"}, "aa", "aa\n"),
        ({**DRAFT_7, "pattern": r"^[\w-.]+$"}, "a-b.c", "a b"),
        ({"pattern": r"^\<\w+\>$"}, "<ö>", "a"),
        ({**DRAFT_7, "pattern": r"^(?P<n>a)(?P=n)\Z"}, "aa", "ab"),
        ({**DRAFT_7, "pattern": r"(?a)^\w\N{DIGIT ONE}"}, "a1", "ö1"),
        ({**DRAFT_7, "patternProperties": {r"^(?P<n>a)\Z": INTEGER}}, {"a": 1}, {"a": "b"}),
        ({**DRAFT_7, "format": "date-time"}, "2026-03-01T09:30:00Z", "2026-03-01T09:30:00"),
    ],
)
def test_a_working_schema_keeps_its_text(schema, valid, invalid):
    stored = compact_schema(json.dumps(schema, indent=2))
    assert stored == json.dumps(schema, separators=(",", ":"), ensure_ascii=False)
    assert read_value(json.dumps(valid), stored) == valid
    with pytest.raises(ValueError, match=r"^(?!the schema cannot)"):
        read_value(json.dumps(invalid), stored)


@pytest.mark.parametrize(
    ("schema", "conclusion", "value"),
    [
        ({"format": "date"}, "next Tuesday", "next Tuesday"),
        ({**DRAFT_7, "pattern": r"^\w+$"}, "Köln", "Köln"),
        ({"minLength": 3}, '"a"', '"a"'),
        ({"minimum": 5}, "3", "3"),
        ({"type": "string"}, r'"\ud800"', "\ud800"),
    ],
)
def test_what_an_earlier_version_accepted_stays_readable(schema, conclusion, value):
    assert read_recorded_value(conclusion, json.dumps(schema)) == value
    with pytest.raises(ValueError, match=r"^(?!the schema cannot)"):
        read_value(conclusion, json.dumps(schema))


def test_a_recorded_value_that_never_fit_is_refused():
    with pytest.raises(ValueError, match="integer"):
        read_recorded_value("many", json.dumps(INTEGER))


def test_a_stored_schema_is_not_searched_for_mistakes():
    assert read_value("a", '{"type":"string","format":"own","min_length":3}') == "a"
