"""The values that a schema lists, and which of them a person means by what they type."""

from __future__ import annotations

from waggle.core.votes import answer_schemas
from waggle.core.votes.conclusions import list_readings
from waggle.core.votes.json_values import decode_json, encode_json
from waggle.core.votes.schemas import tree

SCHEMA_DEPTH_MAX = 3
"""How many references and alternatives lead to an enum at most. References can form a cycle."""
_VALUES_BY_TYPE = {"boolean": (True, False), "null": (None,)}
_TRUTH_BY_WORD = {"yes": True, "true": True, "no": False, "false": False}


def list_allowed_values(schema: str) -> list[object]:
    """Return the values of an enum or boolean `schema`, or none if it allows others."""
    if not schema:
        return []
    root = decode_json(schema)
    return list_node_values(root, root)


def list_node_values(root: object, node: object, depth: int = SCHEMA_DEPTH_MAX) -> list[object]:
    """Do as `list_allowed_values` for one `node` of the schema `root`."""
    if not isinstance(root, dict) or not isinstance(node, dict) or depth < 0:
        return []
    if "enum" in node:
        return list(node["enum"])
    if "const" in node:
        return [node["const"]]
    if "$ref" in node:  # as in the schema of a Python enum
        return list_node_values(root, tree.follow_pointer(root, node["$ref"]), depth - 1)
    if values := _VALUES_BY_TYPE.get(str(node.get("type"))):
        return list(values)
    alternatives = node.get("anyOf") or node.get("oneOf") or []
    groups = [list_node_values(root, item, depth - 1) for item in alternatives]
    is_closed = all(groups)
    return [value for group in groups for value in group if is_closed]


def list_typed_choices(schema: str) -> list[str]:
    """Return what a person can type for each value that `schema` lists."""
    return [_spell_value(value) for value in list_allowed_values(schema)]


def _spell_value(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, str):
        return _spell_choice(value)
    return encode_json(value)


def spell_typed_answer(text: str, schema: str) -> str:
    """Return a person's `text` as `schema` spells it, or unchanged unless one value is meant.

    Only this spelling is stored, so every version reads the same answer.
    """
    if not schema or _fits(text, schema):
        return text
    readings = (text.strip(), *list_readings(text.strip()))
    words = {reading.casefold() for reading in readings if isinstance(reading, str)}
    choices = (value for value in list_allowed_values(schema) if isinstance(value, str))
    spellings = {_spell_choice(choice) for choice in choices if choice.casefold() in words}
    spellings.update(encode_json(truth) for word, truth in _TRUTH_BY_WORD.items() if word in words)
    fitting = [spelling for spelling in spellings if _fits(spelling, schema)]
    return fitting[0] if len(fitting) == 1 else text


def _spell_choice(choice: str) -> str:
    """Return `choice` without quotes, unless it would then be read as something else."""
    return choice if list_readings(choice) == [choice] else encode_json(choice)


def _fits(text: str, schema: str) -> bool:
    try:
        answer_schemas.read_value(text, schema)
    except ValueError:  # the caller explains why, if no spelling fits
        return False
    return True
