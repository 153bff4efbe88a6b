"""Closing a schema for strict mode, without changing what it asks for."""

import json
from dataclasses import dataclass
from datetime import date
from typing import Literal

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.model_server import find_strict_problems

from waggle.core.votes.answer_schemas import read_value
from waggle.isolation.clients.closed_schemas import close_schema
from waggle.isolation.clients.reply_schemas import wrap_schema
from waggle.isolation.clients.strict_schemas import OPENAI_STRICT_MODE

INTEGER = {"type": "integer"}


@dataclass
class Line:
    unit: Literal["kg", "m"]
    note: str | None = None


class Invoice(msgspec.Struct):
    due: date
    lines: list[Line] = []


def build_object(**properties):
    return {"type": "object", "properties": properties, "required": list(properties)}


def build_optional(node):
    return {"type": "object", "properties": {"a": node}}


def close(schema):
    return close_schema(wrap_schema(json.dumps(schema)), OPENAI_STRICT_MODE)


def admits(schema, value):
    try:
        read_value(json.dumps(value), json.dumps(schema))
    except ValueError:
        return False
    return True


@pytest.mark.parametrize(
    "schema",
    [
        msgspec.json.schema(Line),
        msgspec.json.schema(Invoice),
        {**build_object(a={"$ref": "#/$defs/N", "description": "A"}), "$defs": {"N": INTEGER}},
        {
            "$schema": "http://json-schema.org/draft-07/schema#",
            **build_object(a={"$ref": "#/definitions/N"}, b={"type": "string", "const": "b"}),
            "definitions": {"N": INTEGER},
        },
    ],
)
def test_schema_as_a_library_writes_it_is_closed(schema):
    assert list(find_strict_problems(close(schema))) == []


def test_properties_keep_their_order_even_if_named_like_keywords():
    names = ["reasoning", "default", "const", "answer"]
    assert list(close(build_object(**dict.fromkeys(names, INTEGER)))["properties"]) == names


@pytest.mark.parametrize(
    "schema",
    [
        {"type": "object"},
        build_object(),
        {**build_object(a=INTEGER), "additionalProperties": True},
        {**build_object(a=INTEGER), "additionalProperties": INTEGER},
        {**build_object(a=INTEGER), "required": ["a", "b"]},
        {**build_object(a=INTEGER), "minProperties": 2},
        build_optional(INTEGER),
        build_optional({**INTEGER, "default": None}),
        build_optional({**INTEGER, "minimum": 1, "default": 0}),
        build_object(a={"type": "string", "maxLength": 3}),
        build_object(a={"type": "string", "format": "binary"}),
    ],
)
def test_schema_stays_open_if_closing_would_change_the_question(schema):
    assert close(schema) is None


SCALARS = [0, 1, 1.5, "x", None, True]
NODES = st.fixed_dictionaries(
    {},
    optional={
        "type": st.sampled_from(["integer", "number", "string", ["integer", "null"]]),
        "enum": st.lists(st.sampled_from(SCALARS), min_size=1, unique=True),
        "const": st.sampled_from(SCALARS),
        "minimum": st.just(1),
    },
)


@given(NODES, st.sampled_from(SCALARS), st.booleans())
def test_closed_schema_admits_the_same_complete_records(node, default, is_required):
    schema = build_object(a=node) if is_required else build_optional({**node, "default": default})
    closed = close(schema) or schema
    for value in SCALARS:
        assert admits(closed, {"a": value}) == admits(schema, {"a": value})
