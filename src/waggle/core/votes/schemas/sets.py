"""Sorts the arrays that a schema declares as sets, with `uniqueItems`. Pure."""

from __future__ import annotations

import json
from collections.abc import Sequence
from decimal import Decimal

from waggle.core.votes.json_values import encode_json
from waggle.core.votes.schemas import tree
from waggle.core.votes.schemas.tree import Schema

_UNIONS = frozenset({"anyOf", "oneOf"})


def may_declare_sets(schema: str) -> bool:
    """Return False if `schema` certainly has no set, without parsing it."""
    return '"uniqueItems"' in schema


def sort_sets(value: object, schema: str) -> object:
    """Return the JSON `value` with the items of each of its sets in one order."""
    if not may_declare_sets(schema):
        return value
    root = json.loads(schema)
    try:
        return _sort_within(value, root, [root])
    except RecursionError:  # in its own order, it still agrees with an equal answer
        return value


def _sort_within(value: object, root: Schema, nodes: Sequence[object]) -> object:
    if not nodes or not isinstance(value, dict | list):
        return value
    parts = tree.list_parts(root, nodes)
    if isinstance(value, dict):
        return {
            name: _sort_within(item, root, tree.list_field_schemas(parts, name))
            for name, item in value.items()
        }
    item_nodes = [part["items"] for part in parts if "items" in part]
    is_tuple = any("prefixItems" in part or isinstance(part.get("items"), list) for part in parts)
    if is_tuple:  # each position has a meaning
        return value
    items = [_sort_within(item, root, item_nodes) for item in value]
    branches = [child for part in parts for child in tree.iter_children(root, part, _UNIONS)]
    has_list_branch = any(_is_ordered_list(root, node) for node in [*nodes, *branches])
    if _has_unique_items(parts) and not has_list_branch:
        items.sort(key=_rank_item)
    return items


def _has_unique_items(parts: Sequence[Schema]) -> bool:
    return any(part.get("uniqueItems") is True for part in parts)


def _is_ordered_list(root: Schema, node: object) -> bool:
    parts = tree.list_parts(root, [node])
    return tree.declares_type(parts, "array") and not _has_unique_items(parts)


def _rank_item(item: object) -> tuple[int, object]:
    """Order as msgspec orders a Python set, so that recorded samples of one keep their digests."""
    if isinstance(item, int | float | Decimal) and not isinstance(item, bool):
        return 0, item
    if isinstance(item, str):
        return 1, item
    return 2, encode_json(item)
