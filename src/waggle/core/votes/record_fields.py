"""The fields that a JSON Schema declares at the top level of its record. Pure."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterator
from typing import Any
from urllib.parse import unquote


def list_record_fields(schema: str) -> list[str]:
    """Return the top-level fields of the valid `schema`, and of each member if it is a union."""
    root = json.loads(schema)
    fields: list[str] = []
    pending = deque([root])
    visited: set[int] = set()  # references can form a cycle
    while pending:
        part = pending.popleft()
        if not isinstance(part, dict) or id(part) in visited:
            continue
        visited.add(id(part))
        fields += _list_own_fields(part)
        pending.extend(_iter_same_level_parts(part, root))
    return list(dict.fromkeys(fields))


def _list_own_fields(part: dict[str, Any]) -> list[str]:
    names = []
    for keyword in ("properties", "required"):
        declared = part.get(keyword)
        if isinstance(declared, dict | list):
            names += [name for name in declared if isinstance(name, str)]
    return names


def _iter_same_level_parts(part: dict[str, Any], root: object) -> Iterator[object]:
    """Yield the schemas that describe the same value as `part`."""
    reference = part.get("$ref")
    if isinstance(reference, str):
        yield _resolve_pointer(reference, root)
    for keyword in ("allOf", "anyOf", "oneOf"):
        members = part.get(keyword)
        if isinstance(members, list):
            yield from members
    yield part.get("then")
    yield part.get("else")


def _resolve_pointer(reference: str, root: object) -> object:
    """Return what a reference such as `#/$defs/Invoice` points at, or None (RFC 6901)."""
    start, *tokens = unquote(reference).split("/")
    if start != "#":
        return None
    target = root
    for token in tokens:
        if isinstance(target, list):
            target = {str(index): member for index, member in enumerate(target)}
        if not isinstance(target, dict):
            return None
        target = target.get(token.replace("~1", "/").replace("~0", "~"))
    return target
