"""A question's JSON Schema in the form in which a client or a model's API takes it. Pure.

They take only an object at the root, so any other value travels in the property `VALUE_KEY`.
"""

from __future__ import annotations

import json
from typing import Any

VALUE_KEY = "value"

_COMPOSITIONS = frozenset({"$ref", "allOf", "anyOf", "oneOf", "not", "enum", "const"})
"""The APIs refuse these keywords at the root, even beside `"type": "object"`."""
_ROOT_KEYWORDS = ("$schema", "$defs", "definitions")
_DATA_KEYWORDS = frozenset({"const", "default", "enum", "examples"})
_NAME_MAPS = frozenset(
    {"properties", "patternProperties", "dependentSchemas", "dependencies", "$defs", "definitions"}
)


def wrap_schema(schema: str) -> dict[str, Any]:
    """Return the JSON Schema `schema` with an object at its root."""
    root: dict[str, Any] = json.loads(schema)
    if _is_object(root):
        return root
    hoisted = {}
    if "$id" not in root:  # otherwise its references do not depend on where it is
        root = _move_references(root)
        hoisted = {name: root.pop(name) for name in _ROOT_KEYWORDS if name in root}
    return {
        "type": "object",
        "properties": {VALUE_KEY: root},
        "required": [VALUE_KEY],
        "additionalProperties": False,
        **hoisted,
    }


def unwrap_value(schema: str, value: object) -> object:
    """Return what `value`, a reply to the wrapped `schema`, says in the terms of `schema`.

    A value without the wrapper is returned as it is, since a model may follow the prompt instead.
    """
    has_wrapper = isinstance(value, dict) and value.keys() == {VALUE_KEY}
    if isinstance(value, dict) and has_wrapper and not _is_object(json.loads(schema)):
        return value[VALUE_KEY]
    return value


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
