"""Wrapping a question's schema for a client, and telling whether OpenAI accepts it."""

import json

import pytest
from jsonschema import Draft202012Validator

from waggle.isolation.clients.reply_schemas import wrap_schema
from waggle.isolation.clients.strict_schemas import fits_strict_mode

INTEGER = {"type": "integer"}


def build_object(**properties):
    return {
        "type": "object",
        "properties": properties,
        "required": list(properties),
        "additionalProperties": False,
    }


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        (INTEGER, 1, "1"),
        ({"$ref": "#/$defs/N", "$defs": {"N": INTEGER}}, 1, "1"),
        ({"type": "array", "items": {"$ref": "#"}}, [[], [[]]], [1]),
        ({"prefixItems": [INTEGER, {"$ref": "#/prefixItems/0"}]}, [1, 2], [1, "2"]),
        ({"$id": "urn:x", "type": "array", "items": {"$ref": "#"}}, [[]], [1]),
        ({"const": {"$ref": "#"}}, {"$ref": "#"}, {}),
        ({"type": ["object", "null"], "properties": {"enum": {"$ref": "#"}}}, {"enum": {}}, 1),
    ],
)
def test_a_wrapped_schema_admits_the_same_values(schema, valid, invalid):
    validator = Draft202012Validator(wrap_schema(json.dumps(schema)))
    assert validator.is_valid({"value": valid})
    assert not validator.is_valid({"value": invalid})
    explained = Draft202012Validator(wrap_schema(json.dumps(schema), wants_reasoning=True))
    assert explained.is_valid({"explanation": "", "value": valid})
    assert not explained.is_valid({"explanation": "", "value": invalid})


def test_an_object_is_not_wrapped():
    schema = build_object(value=INTEGER)
    assert wrap_schema(json.dumps(schema)) == schema
    assert wrap_schema(json.dumps({"$ref": "#/$defs/R", "$defs": {"R": schema}})) == schema


def test_a_record_that_refers_to_itself_keeps_its_definition():
    tree = build_object(children={"type": "array", "items": {"$ref": "#/$defs/T"}})
    wrapped = wrap_schema(json.dumps({"$ref": "#/$defs/T", "$defs": {"T": tree}}))
    assert wrapped == {**tree, "$defs": {"T": tree}}


@pytest.mark.parametrize(
    ("schema", "fits"),
    [
        (INTEGER, True),
        (build_object(a={"type": ["string", "null"], "description": "A"}), True),
        ({"type": "array", "items": {"anyOf": [INTEGER, {"type": "null"}]}}, True),
        ({"$ref": "#/$defs/N", "$defs": {"N": build_object(a=INTEGER)}}, True),
        ({"type": "object"}, False),
        ({**build_object(a=INTEGER), "required": []}, False),
        ({**build_object(a=INTEGER), "additionalProperties": True}, False),
        ({"$ref": "#/$defs/N", "$defs": {"N": {"type": "object"}}}, False),
        ({"type": "array"}, False),
        ({"type": "integer", "default": 1}, False),
        ({"oneOf": [INTEGER]}, False),
        ({"enum": [1]}, False),
        ({"type": "integer", "enum": list(range(1001))}, False),
        ({"type": "string", "enum": ["a\nb"]}, False),
    ],
)
def test_only_documented_schemas_fit_strict_mode(schema, fits):
    assert fits_strict_mode(wrap_schema(json.dumps(schema))) == fits
