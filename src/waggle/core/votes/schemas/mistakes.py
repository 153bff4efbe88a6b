"""Finds what a schema seems to demand, but a validator would ignore. Pure.

JSON Schema allows any unknown keyword, and tools use that for annotations. So one is refused only
if it resembles a constraint, or if the schema has no constraint.
"""

from __future__ import annotations

from difflib import SequenceMatcher
from typing import NamedTuple

import jsonschema_rs

from waggle.core.votes.schemas import formats, tree
from waggle.core.votes.schemas.tree import Schema

_SIMILARITY_MIN = 0.85
_OPENAPI_ANNOTATIONS = frozenset({"nullable", "example", "discriminator", "externalDocs", "xml"})
_SYNONYMS = {
    "min": ("minimum", "minLength", "minItems"),
    "max": ("maximum", "maxLength", "maxItems"),
    "ge": ("minimum",),
    "le": ("maximum",),
    "gt": ("exclusiveMinimum",),
    "lt": ("exclusiveMaximum",),
    "divisibleBy": ("multipleOf",),
    "regex": ("pattern",),
    "choices": ("enum",),
}
_FIRST_DRAFTS = {
    "const": 6, "contains": 6, "propertyNames": 6, "if": 7, "dependentRequired": 2019,
    "dependentSchemas": 2019, "minContains": 2019, "maxContains": 2019, "unevaluatedItems": 2019,
    "unevaluatedProperties": 2019, "prefixItems": 2020,
}  # fmt: skip


class Mistake(NamedTuple):
    """Why a schema is refused, and how to correct it."""

    problem: str
    hint: str


def find_mistake(root: Schema) -> Mistake | None:
    """Return the first mistake in the valid schema `root`, or None."""
    for node in tree.list_subschemas(root, tree.APPLICATORS):
        mistake = (
            _find_misspelling(node)
            or _find_misplaced_fields(node, is_root=node is root)
            or _find_later_keyword(node, tree.get_draft(root))
        )
        if mistake:
            return mistake
    return None


def _list_unknown_keywords(node: Schema) -> list[str]:
    known = tree.KEYWORDS | _OPENAPI_ANNOTATIONS
    return [name for name in node if name not in known and not name.startswith("x-")]


def _find_misspelling(node: Schema) -> Mistake | None:
    for name in _list_unknown_keywords(node):
        keywords = _list_similar_keywords(name)
        # Beside the real keyword, or with a value of another kind, it means something else.
        if keywords and node.keys().isdisjoint(keywords) and _can_take(keywords[0], node[name]):
            choices = " or ".join(f'"{keyword}"' for keyword in keywords)
            return Mistake(
                f'"{name}" is not a JSON Schema keyword, so it would be ignored and answers would '
                "not be checked against it",
                f'You probably meant {choices}. If "{name}" is only a note, rename it to '
                f'"x-{name}".',
            )
    return None


def _list_similar_keywords(name: str) -> tuple[str, ...]:
    if name in _SYNONYMS:
        return _SYNONYMS[name]
    letters = name.lower().replace("_", "").replace("-", "")
    similarity, keyword = max(
        (_measure_similarity(letters, keyword.lower()), keyword) for keyword in tree.CONSTRAINTS
    )
    if similarity < _SIMILARITY_MIN:
        return ()
    return (keyword,)


def _measure_similarity(name: str, keyword: str) -> float:
    if sorted(name) == sorted(keyword) and name[0] == keyword[0]:  # letters were swapped
        return 1
    return SequenceMatcher(None, name, keyword).ratio()


def _can_take(keyword: str, value: object) -> bool:
    if keyword == "$ref":
        return str(value).startswith("#")
    if keyword in tree.APPLICATORS:
        return isinstance(value, dict | list | bool)
    if keyword == "required" and isinstance(value, str):  # the brackets are missing too
        return True
    if isinstance(value, str) and value.isdecimal():  # a number in quotes
        return True
    return jsonschema_rs.meta.is_valid({keyword: value})


def _find_misplaced_fields(node: Schema, *, is_root: bool) -> Mistake | None:
    """Recognize an example of a value, an unknown wrapper, or fields without `properties`."""
    constraints = node.keys() & tree.CONSTRAINTS
    if node.get("type") == "object":
        constraints -= {"type", "required"}
    if constraints:
        return None
    for name in _list_unknown_keywords(node):
        value = node[name]
        holds_schema = isinstance(value, dict) and not tree.CONSTRAINTS.isdisjoint(value)
        is_example = is_root and "required" not in node
        if holds_schema or is_example:
            return Mistake(
                f'"{name}" is not a JSON Schema keyword, and nothing beside it describes the '
                "fields of an answer, so they would not be checked",
                "Give only the schema, and not an example of an answer. List the fields under "
                '"properties": '
                f'{{"type": "object", "properties": {{"{name}": {{"type": "string"}}}}}}. If '
                f'"{name}" is only a note, rename it to "x-{name}".',
            )
    return None


def _find_later_keyword(node: Schema, draft: int) -> Mistake | None:
    for keyword in node:
        if _FIRST_DRAFTS.get(keyword, 0) > draft:
            return Mistake(
                '"$schema" names an older version of JSON Schema that has no keyword '
                f'"{keyword}", so that keyword would be ignored',
                'Remove "$schema" to use the latest version of JSON Schema.',
            )
    return None


def list_unknown_formats(root: Schema) -> list[str]:
    """Return the formats of texts in `root` that nothing checks. JSON Schema allows them."""
    nodes = tree.list_subschemas(root, tree.APPLICATORS)
    return sorted({node["format"] for node in nodes if _has_unknown_format(node)})


def _has_unknown_format(node: Schema) -> bool:
    name = node.get("format")
    if not isinstance(name, str) or formats.is_known_format(name):
        return False
    if "string" not in str(node.get("type", "string")):  # such as OpenAPI's int32
        return False
    # Zod has many formats of its own, and spells each out in one pattern or several.
    return node.keys().isdisjoint({"pattern", "allOf", "enum", "const"})
