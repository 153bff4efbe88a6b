"""Encodes the rows of a table with their answers, as CSV or JSON Lines. Pure."""

from __future__ import annotations

import codecs
import csv
import io
import os
from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from waggle.agents.tables.input_rows import JSON_LINES_SUFFIXES, InputTable, format_cell
from waggle.agents.tables.table_result import DecidedRow
from waggle.base.utils.csv_records import add_formula_guard
from waggle.core.votes.json_values import format_json
from waggle.core.votes.record_fields import list_record_fields

ANSWER_COLUMN = "answer"
STATUS_COLUMN = "answer_status"
VOTES_COLUMN = "answer_votes"
TASK_COLUMN = "answer_task"
RENAMED_PREFIX = "input."
_SEPARATORS_BY_SUFFIX = {".csv": ",", ".tsv": "\t"}
OUTPUT_SUFFIXES = (*_SEPARATORS_BY_SUFFIX, *JSON_LINES_SUFFIXES)
_STATE_COLUMNS = (STATUS_COLUMN, VOTES_COLUMN, TASK_COLUMN)


class EncodedRows(Struct, frozen=True):
    """The content of an output."""

    data: bytes
    guarded_cells: int = 0
    """How many cells have got an apostrophe against formulas."""


def encode_rows(
    path: str, table: InputTable, rows: Sequence[DecidedRow], schema: str
) -> EncodedRows:
    """Return `table` with the answers in `rows`, in the format that the name of `path` gives."""
    fields = _list_fields(rows, schema)
    added = [f"{ANSWER_COLUMN}.{field}" for field in fields]
    has_plain_values = any(not isinstance(row.value, dict | None) for row in rows)
    has_answer_column = has_plain_values or not fields
    if has_answer_column:
        added.insert(0, ANSWER_COLUMN)
    added += _STATE_COLUMNS
    header = [*_rename_columns(table.columns, added), *added]

    def iter_lines() -> Iterator[list[object]]:
        for given, row in zip(table.rows, rows, strict=True):
            is_spread = bool(fields) and isinstance(row.value, dict)
            answer = [row.value.get(field) if is_spread else None for field in fields]
            if has_answer_column:
                answer.insert(0, None if is_spread else row.value)
            # A spreadsheet would read 2/3 or 2:1 as a date or a time.
            votes = f"{row.votes} of {row.samples}" if row.samples else ""
            yield [*given.cells, *answer, row.status, votes, row.task]

    suffix = os.path.splitext(path)[1].lower()
    if suffix in _SEPARATORS_BY_SUFFIX:
        return _encode_csv(header, iter_lines(), _SEPARATORS_BY_SUFFIX[suffix])
    return EncodedRows(_encode_json_lines(header, iter_lines()))


def _list_fields(rows: Sequence[DecidedRow], schema: str) -> list[str]:
    """Return the fields that `schema` declares. A record that may have others stays whole."""
    declared = list_record_fields(schema) if schema else []
    if not declared:
        return []
    given = (field for row in rows if isinstance(row.value, dict) for field in row.value)
    return list(dict.fromkeys([*declared, *given]))


def _rename_columns(columns: Sequence[str], added: Sequence[str]) -> list[str]:
    """Return the input's `columns`, with a prefix on each whose name is taken."""
    taken = set(added)
    names = []
    for column in columns:
        name = column
        while name in taken:
            name = RENAMED_PREFIX + name
        taken.add(name)
        names.append(name)
    return names


def _encode_csv(
    header: Sequence[str], lines: Iterable[Sequence[object]], separator: str
) -> EncodedRows:
    text = io.StringIO()
    writer = csv.writer(text, delimiter=separator)
    writer.writerow(map(add_formula_guard, header))
    guarded_cells = 0
    for cells in lines:
        plain = list(map(format_cell, cells))
        guarded = list(map(add_formula_guard, plain))
        if guarded != plain:
            guarded_cells += sum(map(str.__ne__, guarded, plain, strict=True))
        writer.writerow(guarded)
    data = text.getvalue().encode(errors="replace")
    if not data.isascii():  # without a mark, Excel reads the file in the system's code page
        data = codecs.BOM_UTF8 + data
    return EncodedRows(data, guarded_cells)


def _encode_json_lines(header: Sequence[str], lines: Iterable[Sequence[object]]) -> bytes:
    objects = (format_json(dict(zip(header, cells, strict=True))) for cells in lines)
    return "".join(f"{line}\n" for line in objects).encode(errors="replace")
