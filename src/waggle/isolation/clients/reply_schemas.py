"""A question's JSON Schema in the form in which a client or a model's API takes it. Pure.

They take only an object at the root, so any other value travels in the property `VALUE_KEY`. So
does every value that comes with an explanation or a confidence.
"""

from __future__ import annotations

import json
from functools import lru_cache
from typing import Any

VALUE_KEY = "value"
EXPLANATION_KEY = "explanation"
REASONING_KEY = "reasoning"
"""What earlier releases asked for in place of `EXPLANATION_KEY`. It is only read."""
CONFIDENCE_KEY = "confidence"

_COMPOSITIONS = frozenset({"$ref", "allOf", "anyOf", "oneOf", "not", "enum", "const"})
"""The APIs refuse these keywords at the root, even beside `"type": "object"`."""
_ROOT_KEYWORDS = ("$schema", "$defs", "definitions")
_DATA_KEYWORDS = frozenset({"const", "default", "enum", "examples"})
_NAME_MAPS = frozenset(
    {"properties", "patternProperties", "dependentSchemas", "dependencies", "$defs", "definitions"}
)


@lru_cache(maxsize=16)
def build_reply_schema(
    schema: str, *, wants_reasoning: bool, wants_confidence: bool = False
) -> str:
    """Return the schema of a whole reply whose conclusion fits `schema`, or "" without one."""
    if not schema:
        return ""
    wrapped = wrap_schema(
        schema, wants_reasoning=wants_reasoning, wants_confidence=wants_confidence
    )
    return json.dumps(wrapped, separators=(",", ":"), ensure_ascii=False)


def wrap_schema(
    schema: str, *, wants_reasoning: bool = False, wants_confidence: bool = False
) -> dict[str, Any]:
    """Return the JSON Schema `schema` with an object at its root."""
    root = _load_root(schema)
    if _is_object(root) and not (wants_reasoning or wants_confidence):
        return root
    hoisted = {}
    if "$id" not in root:  # otherwise its references do not depend on where it is
        root = _move_references(root)
        hoisted = {name: root.pop(name) for name in _ROOT_KEYWORDS if name in root}
    properties = {VALUE_KEY: root}
    if wants_reasoning:  # a model writes the properties in this order
        properties = {EXPLANATION_KEY: {"type": "string"}, **properties}
    if wants_confidence:  # some APIs refuse bounds on a number
        properties[CONFIDENCE_KEY] = {"type": "integer"}
    return {
        "type": "object",
        "properties": properties,
        "required": list(properties),
        "additionalProperties": False,
        **hoisted,
    }


@lru_cache(maxsize=16)
def is_record(schema: str) -> bool:
    """Return whether `schema` describes an object, which needs no wrapper."""
    return _is_object(_load_root(schema))


def _load_root(schema: str) -> dict[str, Any]:
    """Return `schema`, with a record at its root if it only refers to one, as msgspec writes it."""
    root: dict[str, Any] = json.loads(schema)
    if root.keys() != {"$ref", "$defs"} or not isinstance(root["$defs"], dict):
        return root
    definitions = root["$defs"]
    name = str(root["$ref"]).removeprefix("#/$defs/")
    record = definitions.get(name)
    if not (isinstance(record, dict) and _is_object(record)):
        return root
    if any(keyword.startswith("$") for keyword in record):  # those depend on their place
        return root
    if schema.count(root["$ref"]) == 1:  # nothing else needs the definition
        del definitions[name]
    if definitions:
        return {**record, "$defs": definitions}
    return record


def _is_object(root: dict[str, Any]) -> bool:
    return root.get("type") == "object" and _COMPOSITIONS.isdisjoint(root)


def _move_references(node: Any) -> Any:  # noqa: ANN401 - any part of a schema
    """Return `node` with its references pointing to where their targets are in the wrapper."""
    if isinstance(node, list):
        return [_move_references(item) for item in node]
    if not isinstance(node, dict) or "$id" in node:
        return node
    moved = {}
    for keyword, child in node.items():
        if keyword == "$ref":
            moved[keyword] = _move_pointer(child)
        elif keyword in _DATA_KEYWORDS:
            moved[keyword] = child
        elif keyword in _NAME_MAPS and isinstance(child, dict):
            moved[keyword] = {name: _move_references(item) for name, item in child.items()}
        else:
            moved[keyword] = _move_references(child)
    return moved


def _move_pointer(reference: Any) -> Any:  # noqa: ANN401 - an unknown keyword can hold anything
    start, *path = str(reference).split("/")
    is_hoisted = bool(path) and path[0] in _ROOT_KEYWORDS
    if start != "#" or is_hoisted:
        return reference
    return "/".join(["#", "properties", VALUE_KEY, *path])
