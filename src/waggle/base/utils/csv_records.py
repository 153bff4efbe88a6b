"""Reads CSV as spreadsheets save it: with any separator, and with titles above the header. Pure."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator
from itertools import islice

from msgspec import Struct

SEPARATORS = ",;\t|"
HEADER_LINES_MAX = 30
"""How many lines are searched for the header, which may follow titles and a `sep=` line."""
CELL_CHARS_MAX = 64 * 1024 * 1024
_HEADER_CHARS_MAX = 128 * 1024
_DECLARED_SEPARATOR = re.compile(r'"?sep=(.)', re.IGNORECASE)
_FORMULA_START = re.compile(r"\s*[=+@-]|[\t\r]")
_NUMBER = re.compile(r"[+-]?[.,]?[0-9][0-9.,]*(?:[eE][+-]?[0-9]+)?%?")
_GUARD = re.compile(r"\A'(?=[=+@>-])")


class CsvRecord(Struct, frozen=True, gc=False):
    """The cells of one row, which can span several lines."""

    line: int
    """The number of its first line."""
    last_line: int
    separator: str
    cells: list[str]


class CsvQuoteError(ValueError):
    """A row has a misplaced or unclosed quote."""

    def __init__(self, line: int) -> None:
        super().__init__(f"the row on line {line} has a misplaced or unclosed quote")


def list_possible_headers(text: str, separators: str = SEPARATORS) -> list[CsvRecord]:
    """Return each of the first lines of `text` as each of `separators` would split it."""
    start = io.StringIO(text[:_HEADER_CHARS_MAX], newline="")
    lines = list(islice(start, HEADER_LINES_MAX))
    if lines and (declared := _DECLARED_SEPARATOR.match(lines[0])):
        separators = declared[1].strip('"\r') or separators
    headers = []
    for index in range(len(lines)):
        for separator in separators:
            reader = csv.reader(lines[index:], delimiter=separator, skipinitialspace=True)
            cells = next(reader, [])
            headers.append(CsvRecord(index + 1, index + reader.line_num, separator, cells))
    return headers


def iter_records(text: str, separator: str, skipped_lines: int) -> Iterator[CsvRecord]:
    """Yield the rows after the first `skipped_lines` that are not empty. Raise CsvQuoteError."""
    csv.field_size_limit(max(csv.field_size_limit(), CELL_CHARS_MAX))
    lines = islice(io.StringIO(text, newline=""), skipped_lines, None)
    reader = csv.reader(lines, delimiter=separator, strict=True, skipinitialspace=True)
    line = skipped_lines + 1
    try:
        for cells in reader:
            last_line = skipped_lines + reader.line_num
            if any(map(str.strip, cells)):
                yield CsvRecord(line, last_line, separator, cells)
            line = last_line + 1
    except csv.Error as error:
        raise CsvQuoteError(line) from error


def add_formula_guard(cell: str) -> str:
    """Return `cell` with a quote at its start if a spreadsheet would run it as a formula."""
    if _FORMULA_START.match(cell) and not _NUMBER.fullmatch(cell.strip(" ")):
        return f"'{cell}"
    return cell


def remove_formula_guard(cell: str) -> str:
    """Return `cell` without the quote that keeps it from being a formula."""
    return _GUARD.sub("", cell)
