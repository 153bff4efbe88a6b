"""Writes the rows of a table with their answers, as CSV or JSON Lines."""

from __future__ import annotations

import codecs
import csv
import io
import os
import tempfile
from collections.abc import Iterable, Iterator, Sequence

from waggle.agents.tables.input_rows import JSON_LINES_SUFFIXES, InputTable, format_cell
from waggle.agents.tables.table_result import DecidedRow
from waggle.base.errors import WaggleError
from waggle.base.utils.csv_records import add_formula_guard
from waggle.base.utils.files import open_atomic_write
from waggle.core.votes.json_values import format_json
from waggle.core.votes.record_fields import list_record_fields

_SEPARATORS_BY_SUFFIX = {".csv": ",", ".tsv": "\t"}
_STATE_COLUMNS = ("answer_status", "answer_votes", "answer_task")


def require_writable_output(path: str, source_path: str | None) -> None:
    """Raise `usage` or `environment` unless `write_rows` can replace the file at `path`."""
    name = os.path.basename(path)
    suffixes = (*_SEPARATORS_BY_SUFFIX, *JSON_LINES_SUFFIXES)
    if not name.lower().endswith(suffixes):
        raise WaggleError(
            "usage",
            f"the format of {name} is not known; nothing was asked",
            f"Give the output a name that ends in one of {', '.join(suffixes)}.",
        )
    exists = os.path.exists(path)
    if exists and source_path and os.path.samefile(path, source_path):
        raise WaggleError(
            "usage",
            f"the output would replace the input {name}; nothing was asked",
            "Give the output another name.",
        )
    if exists and not (os.path.isfile(path) and os.access(path, os.W_OK)):
        raise _build_write_error(path, "it is not a writable file")
    try:
        tempfile.TemporaryFile(dir=os.path.dirname(os.path.realpath(path))).close()
    except OSError as error:
        raise _build_write_error(path, str(error.strerror)) from error


def _build_write_error(path: str, reason: str) -> WaggleError:
    return WaggleError(
        "environment",
        f"cannot write {path}: {reason}; nothing was asked",
        "Name a file in a directory that exists and that you can write to.",
    )


def write_rows(path: str, table: InputTable, rows: Sequence[DecidedRow], schema: str) -> None:
    """Atomically replace `path` with `table` and the answers in `rows`. Raise `environment`."""
    fields = _list_fields(rows, schema)
    added = [f"answer.{field}" for field in fields]
    has_plain_values = any(not isinstance(row.value, dict | None) for row in rows)
    has_answer_column = has_plain_values or not fields
    if has_answer_column:
        added.insert(0, "answer")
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
        data = _encode_csv(header, iter_lines(), _SEPARATORS_BY_SUFFIX[suffix])
    else:
        data = _encode_json_lines(header, iter_lines())
    with open_atomic_write(path) as file:
        file.write(data)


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
            name = f"input.{name}"
        taken.add(name)
        names.append(name)
    return names


def _encode_csv(header: Sequence[str], lines: Iterable[Sequence[object]], separator: str) -> bytes:
    text = io.StringIO()
    writer = csv.writer(text, delimiter=separator)
    writer.writerow(map(add_formula_guard, header))
    for cells in lines:
        writer.writerow(add_formula_guard(format_cell(cell)) for cell in cells)
    data = text.getvalue().encode(errors="replace")
    if data.isascii():
        return data
    return codecs.BOM_UTF8 + data  # without it, Excel reads the file in the system's code page


def _encode_json_lines(header: Sequence[str], lines: Iterable[Sequence[object]]) -> bytes:
    objects = (format_json(dict(zip(header, cells, strict=True))) for cells in lines)
    return "".join(f"{line}\n" for line in objects).encode(errors="replace")
