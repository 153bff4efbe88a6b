"""The answers that the user already has for some rows, and whether a sample equals one. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress

from msgspec import Struct

from waggle.agents.tables.template import normalize_column
from waggle.core.votes import answer_schemas, conclusions, json_values
from waggle.core.votes.record_fields import list_record_fields
from waggle.isolation.clients.reply_schemas import is_record, wrap_schema


class KnownFormat(Struct, frozen=True):
    """How the cells of the known column stand for answers."""

    schema: str
    """What a known answer must fit, or "" for plain text."""
    field: str = ""
    """The one field of a record that a cell holds, or "" if it holds the whole answer."""

    def read_answer(self, cell: str) -> str:
        """Return the answer in `cell` as JSON. Raise ValueError if it does not fit the schema."""
        if not self.schema:
            return json_values.encode_json(cell)
        errors = []
        for value in _iter_readings(cell, self.schema):
            answer = json_values.encode_json({self.field: value} if self.field else value)
            try:
                return json_values.encode_json(answer_schemas.read_value(answer, self.schema))
            except ValueError as error:
                errors.append(error)
        raise errors[0]


def find_known_format(schema: str, vote_on: Sequence[str], column: str, cell: str) -> KnownFormat:
    """Return the format of the known `column`, whose first filled `cell` is given."""
    if not schema or not is_record(schema) or cell.startswith("{"):
        return KnownFormat(schema)
    fields = list_record_fields(schema)
    wanted = normalize_column(column).removeprefix("answer.")
    named = [field for field in fields if normalize_column(field) == wanted]
    possible = named or vote_on or fields
    if len(possible) != 1:
        return KnownFormat(schema)
    return KnownFormat(json.dumps({**wrap_schema(schema), "required": []}), possible[0])


def _iter_readings(cell: str, schema: str) -> Iterator[object]:
    """Yield the values that `cell` can stand for. Spreadsheets and people change the case."""
    with suppress(ValueError):  # most cells are not JSON
        yield json_values.decode_json(cell)
    yield cell
    folded = cell.casefold()
    if folded in {"true", "false"}:
        yield folded == "true"
    yield from (text for text in _iter_strings(json.loads(schema)) if text.casefold() == folded)


def _iter_strings(node: object) -> Iterator[str]:
    if isinstance(node, str):
        yield node
    elif isinstance(node, dict):
        yield from _iter_strings(list(node.values()))
    elif isinstance(node, list):
        for child in node:
            yield from _iter_strings(child)


def is_same_answer(known: str, given: str, fields: Sequence[str], *, has_schema: bool) -> bool:
    """Return whether the JSON texts `known` and `given` agree in `fields`, as two samples would."""
    values = map(json_values.decode_json, (known, given))
    if has_schema:
        first, second = (conclusions.normalize_value(value, fields) for value in values)
    else:
        first, second = (conclusions.normalize_conclusion(str(value)) for value in values)
    return first == second
