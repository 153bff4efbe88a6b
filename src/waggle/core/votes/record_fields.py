"""The fields that a JSON Schema declares at the top level of its record. Pure."""

from __future__ import annotations

import json

from waggle.core.votes.schemas import tree

_SAME_RECORD_KEYWORDS = tree.COMPOSITIONS | {"then", "else"}
"""Their subschemas describe the record itself. Those of `not` and `if` only test it."""


def list_record_fields(schema: str) -> list[str]:
    """Return the top-level fields of the valid `schema`, and of each member if it is a union."""
    root = json.loads(schema)
    if not isinstance(root, dict):
        return []
    fields = []
    for part in tree.list_subschemas(root, _SAME_RECORD_KEYWORDS):
        fields += _list_own_fields(part)
    return list(dict.fromkeys(fields))


def _list_own_fields(part: tree.Schema) -> list[str]:
    names = []
    for keyword in ("properties", "required"):
        declared = part.get(keyword)
        if isinstance(declared, dict | list):
            names += [name for name in declared if isinstance(name, str)]
    return names
