"""The keywords, the subschemas and the references of a JSON Schema, which may be invalid. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import unquote

Schema = dict[str, Any]

LATEST_DRAFT = 2020
_DRAFTS = {
    "http://json-schema.org/draft-04/schema": 4,
    "http://json-schema.org/draft-06/schema": 6,
    "http://json-schema.org/draft-07/schema": 7,
    "https://json-schema.org/draft/2019-09/schema": 2019,
}

COMPOSITIONS = frozenset({"$ref", "allOf", "anyOf", "oneOf"})
DEFINITIONS = frozenset({"$defs", "definitions"})
IN_PLACE_APPLICATORS = COMPOSITIONS | {
    "not", "if", "then", "else", "dependencies", "dependentSchemas",
}  # fmt: skip
"""Their subschemas apply to the value itself, and not to a part of it."""
APPLICATORS = IN_PLACE_APPLICATORS | {
    "properties", "patternProperties", "additionalProperties", "unevaluatedProperties",
    "propertyNames", "items", "prefixItems", "additionalItems", "unevaluatedItems", "contains",
}  # fmt: skip
CONSTRAINTS = APPLICATORS | {
    "type", "enum", "const", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum",
    "multipleOf", "minLength", "maxLength", "pattern", "format", "minItems", "maxItems",
    "uniqueItems", "minContains", "maxContains", "minProperties", "maxProperties", "required",
    "dependentRequired", "$dynamicRef", "$recursiveRef",
}  # fmt: skip
KEYWORDS = CONSTRAINTS | DEFINITIONS | {
    "$schema", "$id", "$anchor", "$dynamicAnchor", "$recursiveAnchor", "$vocabulary", "$comment",
    "title", "description", "default", "examples", "deprecated", "readOnly", "writeOnly",
    "contentEncoding", "contentMediaType", "contentSchema",
}  # fmt: skip
_NAME_MAPS = DEFINITIONS | {"properties", "patternProperties", "dependencies", "dependentSchemas"}


def get_draft(root: Schema) -> int:
    """Return the number or the year of the draft that `root` names, or else of the latest."""
    return _DRAFTS.get(str(root.get("$schema")).removesuffix("#"), LATEST_DRAFT)


def list_subschemas(
    root: Schema, keywords: frozenset[str] = APPLICATORS | DEFINITIONS, start: Schema | None = None
) -> list[Schema]:
    """Return `start` or else `root`, and each schema to which the `keywords` lead from it, once."""
    nodes = [root if start is None else start]
    seen = {id(nodes[0])}
    for node in nodes:
        for child in iter_children(root, node, keywords):
            if id(child) not in seen:
                seen.add(id(child))
                nodes.append(child)
    return nodes


def list_parts(root: Schema, nodes: Iterable[object]) -> list[Schema]:
    """Return the `nodes` of `root`, with the schemas that they refer to or are composed of."""
    schemas = (node for node in nodes if isinstance(node, dict))
    return [part for node in schemas for part in list_subschemas(root, COMPOSITIONS, node)]


def list_field_schemas(parts: Iterable[Schema], name: str) -> list[object]:
    """Return what the `parts` of a record's valid schema declare for its field `name`."""
    found = (part.get("properties", {}).get(name, _get_other_fields(part)) for part in parts)
    return [node for node in found if isinstance(node, dict)]


def _get_other_fields(part: Schema) -> object:
    # A pattern may claim the field instead.
    return None if "patternProperties" in part else part.get("additionalProperties")


def declares_type(parts: Iterable[Schema], name: str) -> bool:
    """Return whether one of the `parts` has `name` among its types."""
    return any(name in str(part.get("type")) for part in parts)


def iter_children(root: Schema, node: Schema, keywords: frozenset[str]) -> Iterator[Schema]:
    """Yield the schemas that `node`, a part of `root`, has under one of the `keywords`."""
    for keyword, value in node.items():
        if keyword not in keywords:
            continue
        if keyword == "$ref":
            children = [follow_pointer(root, value)]
        elif keyword in _NAME_MAPS and isinstance(value, dict):
            children = list(value.values())
        elif isinstance(value, list):
            children = value
        else:
            children = [value]
        yield from (child for child in children if isinstance(child, dict))


def follow_pointer(root: Schema, reference: object) -> object:
    """Return the part of `root` that a `reference` such as `#/$defs/a` names, or else None."""
    start, *path = unquote(str(reference)).split("/")
    if start != "#":
        return None
    target: object = root
    for segment in path:
        if isinstance(target, list):
            target = {str(index): item for index, item in enumerate(target)}
        if not isinstance(target, dict):
            return None
        target = target.get(segment.replace("~1", "/").replace("~0", "~"))
    return target


def iter_parts(value: object) -> Iterator[tuple[object, int]]:
    """Yield the JSON `value` and every value in it, each with its depth."""
    pending = [(value, 0)]
    while pending:
        part, depth = pending.pop()
        yield part, depth
        if isinstance(part, dict):
            part = list(part.values())
        if isinstance(part, list):
            pending.extend((item, depth + 1) for item in part)


def has_embedded_resource(root: Schema) -> bool:
    """Return whether a part of `root` may have an id, from which its own pointers start."""
    keywords = ["$id", "$schema"]
    if get_draft(root) == 4:
        keywords.append("id")
    parts = (part for part, depth in iter_parts(root) if depth and isinstance(part, dict))
    return any(isinstance(part.get(keyword), str) for part in parts for keyword in keywords)
