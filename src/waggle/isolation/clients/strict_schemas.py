"""Which schemas a server can enforce while its model writes. Pure."""

from __future__ import annotations

import json
from typing import Any

from msgspec import Struct

STRICT_DEPTH_MAX = 10
STRICT_ENUM_VALUES_MAX = 1000
"""OpenAI's other limits are beyond a schema that fits into a task."""

_ANNOTATIONS = frozenset({"title", "description"})
_BOUNDS = frozenset({"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"})
_STRICT_KEYWORDS_BY_TYPE = {
    "object": frozenset({"properties", "required", "additionalProperties"}),
    "array": frozenset({"items", "minItems", "maxItems"}),
    # `pattern` is left out, because only some regular expressions are accepted.
    "string": frozenset({"enum", "format"}),
    "integer": _BOUNDS | {"enum"},
    "number": _BOUNDS | {"enum"},
    "boolean": frozenset[str](),
    "null": frozenset[str](),
}
"""See "Supported schemas" at https://developers.openai.com/api/docs/guides/structured-outputs."""
_FORMATS = frozenset(
    {"date-time", "time", "date", "duration", "email", "hostname", "ipv4", "ipv6", "uuid"}
)


class StrictMode(Struct, frozen=True, kw_only=True):
    """What one vendor's strict mode accepts."""

    formats: frozenset[str] = frozenset()
    refused_keywords: frozenset[str] = frozenset()
    is_required: bool = False
    """Whether the server refuses a schema outside of strict mode."""


CLIENT_STRICT_MODE = StrictMode()
"""A client's run is not repeated without a schema that was refused, so this one is cautious."""
OPENAI_STRICT_MODE = StrictMode(formats=_FORMATS)
ANTHROPIC_STRICT_MODE = StrictMode(
    formats=_FORMATS | {"uri"},
    refused_keywords=_BOUNDS | {"minItems", "maxItems"},
    is_required=True,
)
"""See `transform_schema` in Anthropic's Python SDK."""


def fits_strict_mode(wrapped: dict[str, Any], mode: StrictMode = CLIENT_STRICT_MODE) -> bool:
    """Return whether the strict `mode` is known to accept `wrapped`, a result of `wrap_schema`.

    It refuses the whole request otherwise, so any keyword that it does not document is a misfit.
    """
    root = dict(wrapped)
    definitions = root.pop("$defs", {})
    checker = _StrictChecker({f"#/$defs/{name}" for name in definitions}, mode)
    fits = all(checker.fits(node, 1) for node in (root, *definitions.values()))
    return fits and checker.enum_values <= STRICT_ENUM_VALUES_MAX


class _StrictChecker:
    """Walks the parts of one schema, and counts their enum values."""

    def __init__(self, references: set[str], mode: StrictMode) -> None:
        self._mode = mode
        self._references = references
        self.enum_values = 0

    def fits(self, node: object, depth: int) -> bool:
        if not isinstance(node, dict) or depth > STRICT_DEPTH_MAX:
            return False
        if "$ref" in node:
            return len(node) == 1 and node["$ref"] in self._references
        keywords = node.keys() - _ANNOTATIONS
        has_unknown_format = "format" in node and node["format"] not in self._mode.formats
        if has_unknown_format or keywords & self._mode.refused_keywords:
            return False
        if keywords == {"anyOf"}:
            return self._fits_choices(node["anyOf"], depth)
        return self._fits_type(node, keywords, depth)

    def _fits_type(self, node: dict[str, Any], keywords: set[str], depth: int) -> bool:
        types: list[Any] = (
            node["type"] if isinstance(node.get("type"), list) else [node.get("type")]
        )
        if not all(name in _STRICT_KEYWORDS_BY_TYPE for name in types):
            return False
        if keywords.difference({"type"}, *(_STRICT_KEYWORDS_BY_TYPE[name] for name in types)):
            return False
        if "array" in types and not self.fits(node.get("items"), depth + 1):
            return False
        if "object" in types and not self._fits_properties(node, depth):
            return False
        return self._fits_enum(node.get("enum", ()))

    def _fits_choices(self, choices: list[Any], depth: int) -> bool:
        if not all(self.fits(choice, depth + 1) for choice in choices):
            return False
        # It refuses two objects that start with the same property.
        return sum("properties" in choice or "$ref" in choice for choice in choices) <= 1

    def _fits_properties(self, node: dict[str, Any], depth: int) -> bool:
        properties = node.get("properties")
        if not properties or node.get("additionalProperties") is not False:
            return False
        if set(node.get("required", ())) != set(properties):
            return False
        if not all(map(_is_plain_literal, properties)):
            return False
        return all(self.fits(child, depth + 1) for child in properties.values())

    def _fits_enum(self, values: list[object]) -> bool:
        self.enum_values += len(values)
        return all(map(_is_plain_literal, values))


def _is_plain_literal(value: object) -> bool:
    """Return whether `value` is a scalar that JSON writes without escapes."""
    return not isinstance(value, dict | list) and "\\" not in json.dumps(value, ensure_ascii=False)
