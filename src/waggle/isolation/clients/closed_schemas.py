"""Rewriting a schema so that a server can enforce it. Pure.

Strict mode needs objects that require each property and allow no other, which few libraries write.
A closed schema admits no value that the original refuses. It forbids only the keys that the
original does not mention, and leaving out a property instead of writing its default.
"""

from __future__ import annotations

import json
from typing import Any

from waggle.core.votes import answer_schemas
from waggle.isolation.clients.strict_schemas import StrictMode, fits_strict_mode

_DROPPED_ANNOTATIONS = frozenset(
    {"$schema", "$comment", "default", "examples", "deprecated", "readOnly", "writeOnly"}
)
"""They constrain nothing, and the model still reads them in the prompt's copy of the schema."""
_TYPE_NAMES = {str: "string", int: "integer", float: "number", type(None): "null"}


def close_schema(wrapped: dict[str, Any], mode: StrictMode) -> dict[str, Any] | None:
    """Return `wrapped`, a result of `wrap_schema`, in a form that fits `mode`, if it has one."""
    root = dict(wrapped)
    has_old_definitions = "definitions" in root and "$defs" not in root
    if has_old_definitions:
        root["$defs"] = root.pop("definitions")
    closer = _SchemaCloser(has_old_definitions=has_old_definitions)
    closed: dict[str, Any] = closer.close(root)
    if not fits_strict_mode(closed, mode):
        return None
    # With `count: int = None`, a model that must write the property would have to invent a number.
    definitions = closed.get("$defs", {})
    if all(_admits_value(node, default, definitions) for node, default in closer.defaults):
        return closed
    return None


class _SchemaCloser:
    """Closes what it understands. The rest stays, so that `fits_strict_mode` refuses it."""

    def __init__(self, *, has_old_definitions: bool) -> None:
        self._has_old_definitions = has_old_definitions
        self.defaults: list[tuple[object, object]] = []
        """The closed schema and the default of each property that has become required."""

    def close(self, node: Any) -> Any:  # noqa: ANN401 - any part of a schema
        if not isinstance(node, dict):
            return node
        closed = {key: value for key, value in node.items() if key not in _DROPPED_ANNOTATIONS}
        for keyword in ("properties", "$defs"):
            if isinstance(node.get(keyword), dict):
                closed[keyword] = {name: self.close(item) for name, item in node[keyword].items()}
        if "items" in node:
            closed["items"] = self.close(node["items"])
        if isinstance(node.get("anyOf"), list):
            closed["anyOf"] = [self.close(choice) for choice in node["anyOf"]]
        if isinstance(node.get("$ref"), str):
            self._simplify_reference(closed)
        if isinstance(node.get("properties"), dict):
            self._close_object(closed, node["properties"])
        _spell_out_literals(closed)
        return closed

    def _simplify_reference(self, closed: dict[str, Any]) -> None:
        # Strict mode allows nothing beside a reference.
        closed.pop("title", None)
        closed.pop("description", None)
        if self._has_old_definitions:
            closed["$ref"] = closed["$ref"].replace("#/definitions/", "#/$defs/", 1)

    def _close_object(self, closed: dict[str, Any], original_properties: dict[str, Any]) -> None:
        closed.setdefault("additionalProperties", False)
        required = list(closed.get("required", ()))
        for name, original in original_properties.items():
            if name not in required and isinstance(original, dict) and "default" in original:
                required.append(name)
                self.defaults.append((closed["properties"][name], original["default"]))
        closed["required"] = required


def _spell_out_literals(node: dict[str, Any]) -> None:
    """Turn a `const` in `node` into an `enum`, and give an `enum` the types of its values."""
    if "const" in node and "enum" not in node:
        node["enum"] = [node.pop("const")]
    if "type" in node or not node.get("enum"):
        return
    types = {type(value) for value in node["enum"]}
    if types <= _TYPE_NAMES.keys():
        names = sorted(_TYPE_NAMES[kind] for kind in types)
        node["type"] = names if len(names) > 1 else names[0]


def _admits_value(node: object, value: object, definitions: dict[str, Any]) -> bool:
    # Inside an array, the reader cannot take a number for a string.
    schema = {"type": "array", "items": node, "$defs": definitions}
    try:
        answer_schemas.read_value(json.dumps([value]), json.dumps(schema))
    except ValueError:  # the schema then stays open
        return False
    return True
