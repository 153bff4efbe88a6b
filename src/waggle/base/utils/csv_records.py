"""Reads CSV as spreadsheets save it: with any separator, and with titles above the header. Pure."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator, Sequence
from itertools import islice, pairwise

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


def list_first_lines(text: str) -> list[str]:
    """Return the lines of `text` in which a header can start."""
    return list(islice(io.StringIO(text[:_HEADER_CHARS_MAX], newline=""), HEADER_LINES_MAX))


def has_titles(text: str, header: CsvRecord) -> bool:
    """Return whether `text` has more above `header` than empty rows and a `sep=` line."""
    above = list_first_lines(text)[: header.line - 1]
    filled = [line for line in above if line.replace(header.separator, "").strip()]
    return not all(map(_DECLARED_SEPARATOR.match, filled))


def list_possible_headers(text: str, separators: str = SEPARATORS) -> list[CsvRecord]:
    """Return each of the first lines of `text` as each of `separators` would split it."""
    lines = list_first_lines(text)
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


def split_at_tabs(text: str, skipped_lines: int) -> Iterator[CsvRecord]:
    """Do as `iter_records` for tab-separated `text` without quoting: each line is a row."""
    lines = enumerate(io.StringIO(text, newline=""), 1)
    for number, line in islice(lines, skipped_lines, None):
        if line.strip():
            cells = [cell.lstrip(" ") for cell in line.rstrip("\r\n").split("\t")]
            yield CsvRecord(number, number, "\t", cells)


def count_blank_rows(text: str, header: CsvRecord, records: Sequence[CsvRecord]) -> list[int]:
    """Return how many blank rows of `text` are directly above each of its `records`."""
    gaps = [record.line - above.last_line - 1 for above, record in pairwise([header, *records])]
    # A program that doubles its line endings puts an empty line after every row, also a blank one.
    after_header = "".join(list_first_lines(text)[header.last_line :][:1])
    if not after_header.strip("\r\n") and all(gap % 2 for gap in gaps):
        return [gap // 2 for gap in gaps]
    return gaps


def add_formula_guard(cell: str) -> str:
    """Return `cell` with a quote at its start if a spreadsheet would run it as a formula."""
    if _FORMULA_START.match(cell) and not _NUMBER.fullmatch(cell.strip(" ")):
        return f"'{cell}"
    return cell


def remove_formula_guard(cell: str) -> str:
    """Return `cell` without the quote that keeps it from being a formula."""
    return _GUARD.sub("", cell)
