"""Reads the rows of a table from CSV, JSON Lines or mappings. Pure."""

from __future__ import annotations

import json
import math
import unicodedata
from collections.abc import Collection, Iterable, Mapping, Sequence
from decimal import Decimal
from functools import partial
from itertools import islice

import msgspec
from msgspec import Struct

from waggle.agents.tables.template import normalize_column
from waggle.base.errors import WaggleError
from waggle.base.utils import csv_records
from waggle.base.utils.csv_records import CsvQuoteError, CsvRecord
from waggle.base.utils.parsing import parse_nested
from waggle.base.utils.text import format_truncated_list, sanitize_line
from waggle.base.utils.text_encodings import decode_saved_text
from waggle.core.votes.json_values import format_json

TABLE_BYTES_MAX = 64 * 1024 * 1024
TABLE_ROWS_MAX = 200_000
TABLE_CELLS_MAX = 5_000_000
COLUMNS_SHOWN_MAX = 20
JSON_LINES_SUFFIXES = (".jsonl", ".ndjson")


class InputRow(Struct, frozen=True, gc=False):
    """One row, with a JSON value for each column."""

    cells: Sequence[object]
    place: str
    """Where it is, such as `line 7`."""
    problem: str = ""
    """Why it cannot be asked."""


class InputTable(Struct, frozen=True):
    """The rows as they were given."""

    source: str
    """The name of their file, or else a description."""
    columns: Sequence[str]
    rows: Sequence[InputRow]

    def find_column(self, name: str) -> int:
        """Return the index of the column `name`. Raise `invalid` unless exactly one has it."""
        wanted = normalize_column(name)
        names = list(map(normalize_column, self.columns))
        if wanted not in names:
            raise _build_column_error(self.source, name, self.columns)
        if names.count(wanted) > 1:
            problem = f"has {names.count(wanted)} columns named {name!r}"
            raise _refuse(self.source, problem, "Rename all but the one that you mean.")
        return names.index(wanted)


def format_cell(value: object) -> str:
    """Return the JSON `value` as the text of a cell."""
    if value is None:
        return ""
    if isinstance(value, str):
        return value
    return format_json(value)


def read_cell_text(value: object) -> str:
    """Return the text of a cell without what differs between programs that save the same row."""
    text = format_cell(value).replace("\r\n", "\n").replace("\r", "\n").strip()
    return unicodedata.normalize("NFC", text.encode(errors="replace").decode())


def parse_table(name: str, data: bytes, needed: Sequence[str]) -> InputTable:
    """Return the rows in the `data` of the file `name`, which has the columns `needed`.

    Raise `invalid` or `limit`.
    """
    text, _ = decode_saved_text(name, data, binary_hint="Save it as CSV or JSON Lines.")
    text = text.removeprefix("\ufeff")
    start = text.lstrip()[:1]
    has_json_name = name.lower().endswith((*JSON_LINES_SUFFIXES, ".json"))
    if start == "{" or has_json_name:
        return _collect_mappings(name, _iter_json_lines(name, text))
    try:
        return _parse_csv(name, text, needed)
    except CsvQuoteError as error:
        raise _refuse(name, f"is ambiguous: {error}", "Fix that row, or save it again.") from error


def convert_mappings(rows: Iterable[object]) -> InputTable:
    """Return the mappings `rows` as a table. Raise `invalid` or `limit`."""
    numbered = ((f"row {number}", row) for number, row in enumerate(rows, 1))
    return _collect_mappings("Python input", numbered, converts_values=True)


def _refuse(source: str, problem: str, next_step: str) -> WaggleError:
    return WaggleError("invalid", f"{source} {problem}; nothing was asked", next_step)


def _build_column_error(source: str, name: str, columns: Sequence[str]) -> WaggleError:
    names = [repr(sanitize_line(column, 40)) for column in columns if column.strip()]
    listed = format_truncated_list(names, COLUMNS_SHOWN_MAX, 600)
    next_step = f"Its columns are {listed}." if names else "Give it a header and some rows."
    return _refuse(source, f"has no column {name!r}", next_step)


def _require_size(source: str, rows: int, columns: int) -> None:
    for count, limit, unit in (
        (rows, TABLE_ROWS_MAX, "rows"),
        (rows * columns, TABLE_CELLS_MAX, "cells"),
    ):
        if count > limit:
            raise WaggleError(
                "limit",
                f"{source} has more than {limit:,} {unit}; nothing was asked",
                "Split it, or remove the columns that you do not need.",
            )


# --- JSON Lines and mappings ---------------------------------------------------------------------


def _iter_json_lines(source: str, text: str) -> Iterable[tuple[str, object]]:
    # A float would round a long number, which the output has to repeat.
    parse = partial(json.loads, parse_float=Decimal, parse_constant=lambda _name: None)
    # `splitlines` would also split at characters that a JSON string may contain.
    for number, line in enumerate(text.replace("\r\n", "\n").replace("\r", "\n").split("\n"), 1):
        if not line.strip():
            continue
        try:
            yield f"line {number}", parse_nested(parse, line)
        except ValueError as error:
            problem = f"is not JSON Lines: line {number} is not one JSON value"
            raise _refuse(source, problem, "Put one JSON object on each line.") from error


def _collect_mappings(
    source: str, items: Iterable[tuple[str, object]], *, converts_values: bool = False
) -> InputTable:
    columns: dict[str, int] = {}
    partial_rows: list[tuple[str, list[object]]] = []
    for place, item in items:
        if not isinstance(item, Mapping):
            problem = f"has a value of type {type(item).__name__} as {place}"
            raise _refuse(source, problem, "Give each row as an object with named fields.")
        indexes = [columns.setdefault(str(name), len(columns)) for name in item]
        _require_size(source, len(partial_rows) + 1, len(columns))
        cells: list[object] = [None] * len(columns)
        for index, value in zip(indexes, item.values(), strict=True):
            cells[index] = convert_to_json(value) if converts_values else value
        partial_rows.append((place, cells))
    rows = []
    for place, cells in partial_rows:
        cells.extend([None] * (len(columns) - len(cells)))
        rows.append(InputRow(cells, place))
    return InputTable(source, list(columns), rows)


def convert_to_json(value: object) -> object:
    """Return a Python `value` as a JSON value. Data frames mark an empty cell as NaN or `<NA>`."""
    if type(value).__name__ in {"NAType", "NaTType"}:
        return None
    converted = msgspec.to_builtins(
        value, builtin_types=[Decimal], str_keys=True, enc_hook=_convert_foreign_value
    )
    if isinstance(converted, float) and not math.isfinite(converted):
        return None
    return converted


def _convert_foreign_value(value: object) -> object:
    if dump := getattr(value, "model_dump", None):  # a Pydantic model
        return dump(mode="json", by_alias=True)
    if to_list := getattr(value, "tolist", None):  # a NumPy number or array
        return to_list()
    return str(value)


# --- CSV -----------------------------------------------------------------------------------------


def _parse_csv(source: str, text: str, needed: Sequence[str]) -> InputTable:
    header = _find_header(source, text, needed)
    if len(header.cells) == 1:
        header = _choose_absent_separator(text, header)
    _require_size(source, 1, text.count(header.separator))
    found = csv_records.iter_records(text, header.separator, header.last_line)
    records = list(islice(found, TABLE_ROWS_MAX + 1))
    _require_size(source, len(records), len(header.cells))
    names = [name.strip() for name in header.cells]
    # Exports that were joined repeat the header.
    rows = [_read_record(item, len(names)) for item in records if item.cells != header.cells]
    kept = [
        index
        for index, name in enumerate(names)
        if name or any(str(row.cells[index]).strip() for row in rows)
    ]
    if len(kept) < len(names):  # a spreadsheet saves the empty columns around a table
        rows = [InputRow([row.cells[i] for i in kept], row.place, row.problem) for row in rows]
    return InputTable(source, [names[index] for index in kept], rows)


def _find_header(source: str, text: str, needed: Sequence[str]) -> CsvRecord:
    """Return the first row that has all `needed` columns."""
    wanted = set(map(normalize_column, needed))
    possible = csv_records.list_possible_headers(text)
    matching = [item for item in possible if not _list_missing(item, wanted)]
    if not matching:
        raise _explain_missing_header(source, possible, needed)
    # A title above the table can be the same word as its one needed column.
    wide = [item for item in matching if sum(map(bool, item.cells)) > 1]
    header = (wide or matching)[0]
    rivals = [item for item in wide if item.line == header.line and item.cells != header.cells]
    if rivals:
        separators = f"{header.separator!r} or {rivals[0].separator!r}"
        problem = f"is ambiguous: the separator on line {header.line} can be {separators}"
        raise _refuse(source, problem, "Name it in a first line such as `sep=;`.")
    return header


def _list_missing(header: CsvRecord, wanted: Collection[str]) -> set[str]:
    return set(wanted).difference(map(normalize_column, header.cells))


def _explain_missing_header(
    source: str, possible: Sequence[CsvRecord], needed: Sequence[str]
) -> WaggleError:
    wanted = set(map(normalize_column, needed))

    def rank_header(item: CsvRecord) -> tuple[int, bool]:
        return len(_list_missing(item, wanted)), sum(map(bool, item.cells)) < 2

    if not possible:
        return _build_column_error(source, needed[0], ())
    closest = min(possible, key=rank_header)
    missing = _list_missing(closest, wanted)
    name = next(name for name in needed if normalize_column(name) in missing)
    return _build_column_error(source, name, closest.cells)


def _choose_absent_separator(text: str, header: CsvRecord) -> CsvRecord:
    """Return the `header` of a single column, with a separator that splits none of its rows.

    A spreadsheet quotes only the separator of its own locale.
    """
    for separator in csv_records.SEPARATORS:
        records = csv_records.iter_records(text, separator, header.last_line)
        if all(len(record.cells) == 1 for record in records):
            return msgspec.structs.replace(header, separator=separator)
    return header


def _read_record(record: CsvRecord, width: int) -> InputRow:
    cells = record.cells
    problem = ""
    if any(map(str.strip, cells[width:])):
        problem = f"it has {len(cells)} cells, but the header has {width}"
        cells = [*cells[: width - 1], record.separator.join(cells[width - 1 :])]
    cells = [csv_records.remove_formula_guard(cell) for cell in cells[:width]]
    cells += [""] * (width - len(cells))
    return InputRow(cells, f"line {record.line}", problem)
