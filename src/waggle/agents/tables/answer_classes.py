"""The classes that a schema lists, and those that an answer has. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from waggle.agents.tables.input_rows import format_cell
from waggle.core.votes.json_values import decode_json
from waggle.core.votes.record_fields import list_record_fields
from waggle.core.votes.schemas import tree
from waggle.core.votes.typed_answers import list_node_values


def list_classes(schema: str, fields: Sequence[str]) -> list[str]:
    """Return the values that `schema` lists for an answer, its tags, or its record's `fields`."""
    root = decode_json(schema) if schema else None
    if not isinstance(root, dict):
        return []
    names = _name_classes("", _iter_listed_values(root, [root]))
    for field in fields or list_record_fields(schema):
        nodes = tree.list_field_schemas(tree.list_parts(root, [root]), field)
        names += _name_classes(field, _iter_listed_values(root, nodes))
    return list(dict.fromkeys(names))


def _iter_listed_values(root: tree.Schema, nodes: Sequence[object]) -> Iterator[object]:
    items = [part.get("items") for part in tree.list_parts(root, nodes)]
    for node in (*nodes, *items):
        yield from list_node_values(root, node)


def list_answer_classes(answer: str) -> list[str]:
    """Return the names that `list_classes` has for the parts of the JSON `answer`."""
    value = decode_json(answer)
    parts = {"": value}
    if isinstance(value, dict):
        parts |= value
    names = []
    for field, part in parts.items():
        names += _name_classes(field, part if isinstance(part, list) else [part])
    return list(dict.fromkeys(names))


def _name_classes(field: str, values: Iterable[object]) -> list[str]:
    prefix = f"{field}: " if field else ""
    # An empty cell is no known answer, so no row could show a class that looks like one.
    return [prefix + text for text in map(format_cell, values) if text]
