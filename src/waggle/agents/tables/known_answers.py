"""The answers that the user already has for some rows, and whether a sample equals one. Pure."""

from __future__ import annotations

import ast
import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from msgspec import Struct

from waggle.agents.tables.template import normalize_column
from waggle.core.votes import answer_schemas, conclusions, json_values
from waggle.core.votes.record_fields import list_record_fields
from waggle.core.votes.schemas import tree
from waggle.isolation.clients.reply_schemas import is_record, wrap_schema

_LIST_SEPARATORS = "\n|;,"
"""The comma is last, because the items between the other separators can contain one."""
_BOOLEANS = {"1": True, "1.0": True, "yes": True, "0": False, "0.0": False, "no": False}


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
        try:
            return self._find_fitting(_iter_readings(cell, self.schema))
        except ValueError:
            root = json.loads(self.schema)
            parts = tree.list_parts(root, [root])
            if self.field:
                parts = tree.list_parts(root, tree.list_field_schemas(parts, self.field))
            if tree.declares_type(parts, "boolean") and cell.casefold() in _BOOLEANS:
                return self._find_fitting([_BOOLEANS[cell.casefold()]])
            if tree.declares_type(parts, "array") and (lists := _list_splits(cell, self.schema)):
                return self._find_fitting(lists)
            raise

    def _find_fitting(self, values: Iterable[object]) -> str:
        errors = []
        for value in values:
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


def _list_splits(cell: str, schema: str) -> list[object]:
    """Return the lists that `cell` can stand for, such as `a, b`."""
    if cell.startswith(("[", "{")):
        try:  # pandas saves a list as Python writes it
            return [json.loads(json.dumps(ast.literal_eval(cell)))]
        except ValueError, SyntaxError, TypeError, RecursionError, MemoryError:
            return []  # a split would hide that it is broken
    splits = [cell.split(separator) for separator in _LIST_SEPARATORS if separator in cell]
    lists: list[object] = []
    for split in [*splits, [cell]]:
        texts = [text.strip() for text in split if text.strip()]
        readings = [list(_iter_readings(text, schema)) for text in texts]
        as_json = [values[0] for values in readings]
        as_in_schema = [values[-1] for values in readings]
        lists += [as_json, texts, as_in_schema]
    return lists


def _iter_strings(node: object) -> Iterator[str]:
    if isinstance(node, str):
        yield node
    elif isinstance(node, dict):
        yield from _iter_strings(list(node.values()))
    elif isinstance(node, list):
        for child in node:
            yield from _iter_strings(child)


def is_same_answer(known: str, given: str, fields: Sequence[str], *, schema: str) -> bool:
    """Return whether the JSON texts `known` and `given` agree in `fields`, as two samples would."""
    values = map(json_values.decode_json, (known, given))
    if schema:
        first, second = (conclusions.normalize_value(value, fields, schema) for value in values)
    else:
        first, second = (conclusions.normalize_conclusion(str(value)) for value in values)
    return first == second
