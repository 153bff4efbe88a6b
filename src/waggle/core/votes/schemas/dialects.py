"""Turns the wrappers of chat APIs and the keywords of OpenAPI into standard JSON Schema. Pure.

A task stores the result, so that models and older devices understand it too. A standard schema must
stay as it is, because its text is a part of a step's identity.
"""

from __future__ import annotations

from waggle.core.votes.schemas import tree
from waggle.core.votes.schemas.tree import Schema

_CONTENT_KEYS = frozenset(
    {"response_format", "format", "json_schema", "schema", "function", "parameters", "input_schema"}
)
_LABEL_KEYS = frozenset({"type", "name", "description", "strict"})
_WRAPPER_TYPES = (None, "json_schema", "json_object", "function")
_BOUNDS = {"exclusiveMinimum": "minimum", "exclusiveMaximum": "maximum"}


def remove_wrappers(document: Schema) -> Schema:
    """Return the schema in a response format or in a tool's definition, or else `document`."""
    keys = document.keys() - _LABEL_KEYS
    if len(keys) != 1 or not keys <= _CONTENT_KEYS or document.get("type") not in _WRAPPER_TYPES:
        return document
    content = document[keys.pop()]
    if not content or not isinstance(content, dict):
        return document
    return remove_wrappers(content)


def convert_openapi_keywords(root: Schema) -> None:
    """Replace the `nullable` and the Boolean bounds of OpenAPI 3.0 in `root`."""
    for node in tree.list_subschemas(root):
        if node.get("nullable") is True:
            _allow_null(node)
        if tree.get_draft(root) != 4:  # that draft has the same bounds
            _convert_bounds(node)


def _allow_null(node: Schema) -> None:
    original = dict(node)
    types = node.get("type", "null")
    if not isinstance(types, list):
        types = [types]
    if "null" not in types:
        node["type"] = [*types, "null"]
    if isinstance(node.get("enum"), list) and None not in node["enum"]:
        node["enum"] = [*node["enum"], None]
    others = [keyword for keyword in node if keyword in {*tree.COMPOSITIONS, "const"}]
    if any(_may_exclude_null(keyword, node[keyword]) for keyword in others):
        node["anyOf"] = [{keyword: node.pop(keyword) for keyword in others}, {"type": "null"}]
    if node != original:
        del node["nullable"]


def _may_exclude_null(keyword: str, value: object) -> bool:
    if keyword in {"anyOf", "oneOf"} and isinstance(value, list):
        return {"type": "null"} not in value
    return value is not None


def _convert_bounds(node: Schema) -> None:
    for exclusive, inclusive in _BOUNDS.items():
        if node.get(exclusive) is False:
            del node[exclusive]
        elif node.get(exclusive) is True and inclusive in node:
            node[exclusive] = node.pop(inclusive)
