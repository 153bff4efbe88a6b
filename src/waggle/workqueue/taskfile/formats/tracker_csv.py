"""Reads the CSV exports of Jira and Linear, also after a spreadsheet has saved them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice

from msgspec import Struct

from waggle.base.utils import csv_records
from waggle.base.utils.grouping import group_pairs
from waggle.workqueue.taskfile.formats.model import (
    Format,
    ParsedTaskList,
    SourceTask,
    Status,
    UnimportedPart,
    build_format_error,
    join_sections,
)
from waggle.workqueue.taskfile.formats.vocabulary import (
    normalize_word,
    parse_priority,
    parse_status,
)
from waggle.workqueue.taskfile.limits import CSV_CELLS_MAX, TASKS_MAX, check_limit

_COLUMN_NAMES = {
    "title": "summary title",
    "id": "issuekey workitemkey key id",
    "number": "issueid workitemid",
    "status": "status state",
    "category": "statuscategory",
    "resolution": "resolution",
    "completed": "completed",
    "canceled": "canceled cancelled",
    "description": "description",
    "criteria": "acceptancecriteria customfieldacceptancecriteria",
    "priority": "priority",
    "labels": "labels",
    "parent": "parentkey parentissue parent parentid customfieldepiclink epiclink",
    "depends": "inwardissuelinkblocks blockedby dependson dependencies",
    "blocks": "outwardissuelinkblocks blocks blocking",
    "kind": "issuetype workitemtype worktype type",
    "team": "team",
}
"""The normalized headers that each field is read from, best first."""
_TASK_FIELDS = {
    "state": "status", "prompt": "description", "priority": "priority", "labels": "labels",
}  # fmt: skip
_Row = Mapping[str, list[str]]


class Header(Struct, frozen=True, kw_only=True):
    """A table's header row."""

    line: int
    separator: str
    names: list[str]
    """The normalized name of each column."""

    def find_columns(self, field: str) -> list[int]:
        """Return the columns of `field`. Jira repeats a column for each label or link."""
        return [
            index
            for wanted in _COLUMN_NAMES[field].split()
            for index, name in enumerate(self.names)
            if name == wanted
        ]

    def list_unread_columns(self) -> list[int]:
        """Return the columns that no field is read from."""
        read = {index for field in _COLUMN_NAMES for index in self.find_columns(field)}
        return [index for index in range(len(self.names)) if index not in read]


def find_header(text: str, separators: str = csv_records.SEPARATORS) -> Header | None:
    """Return the first row that has a title column and a status or issue key column."""
    for record in csv_records.list_possible_headers(text, separators):
        names = [normalize_word(cell) for cell in record.cells]
        header = Header(line=record.last_line, separator=record.separator, names=names)
        if header.find_columns("title") and (header.find_columns("status") or "issuekey" in names):
            return header
    return None


def read_tracker_csv(text: str, header: Header) -> ParsedTaskList:
    """Return the issues in the rows below `header`."""
    check_limit(text.count(header.separator) + text.count("\n"), CSV_CELLS_MAX, "cells")
    result = read_rows(header, list(islice(_iter_rows(text, header), TASKS_MAX + 1)))
    result.unread += _list_rows_above(text, header)
    return result


def _list_rows_above(text: str, header: Header) -> list[UnimportedPart]:
    """Describe the issues above `header`, where only a title or a summary is expected."""
    reason = f"it looks like an issue, but is above the header on line {header.line}. Move it below"
    status_columns, parts = header.find_columns("status"), []
    with suppress(csv_records.CsvQuoteError):  # a title need not be valid CSV
        for record in csv_records.iter_records(text, header.separator, 0):
            if record.last_line >= header.line:
                break
            cells = dict(enumerate(record.cells))
            statuses = filter(str.strip, (cells.get(index, "") for index in status_columns))
            has_title = any(cells.get(index, "").strip() for index in header.find_columns("title"))
            if has_title and any(parse_status(status) != "unknown" for status in statuses):
                parts.append(UnimportedPart(record.line, " ".join(record.cells), reason))
    return parts


def read_rows(header: Header, rows: Sequence[tuple[int, list[str]]]) -> ParsedTaskList:
    """Return the issues in `rows`, each of which has its line number and its cells."""
    check_limit(len(rows), TASKS_MAX, "rows")
    columns = {field: header.find_columns(field) for field in _COLUMN_NAMES}
    tasks, values = [], []
    for line, cells in rows:
        row = {
            field: [cells[i].strip() for i in indexes if i < len(cells) and cells[i].strip()]
            for field, indexes in columns.items()
        }
        task = _read_issue(line, row)
        if normalize_word(task.title) in header.names and (
            [normalize_word(cell) for cell in cells] == header.names
        ):
            continue  # Exports that were joined repeat the header.
        task.problem = _find_row_problem(cells, header, columns)
        task.title = task.title or (" ".join(cells).strip() if task.problem else "")
        tasks.append(task)
        values.append(row)
    _link_issues(tasks, values)
    name: Format = "csv"
    if columns["id"] and "summary" in header.names and "id" not in header.names:
        name = "jira"
    elif columns["id"] and columns["team"]:
        name = "linear"
    absent = {field for field, column in _TASK_FIELDS.items() if not columns[column]}
    return ParsedTaskList(
        format=name, tasks=tasks, is_export=name != "csv", absent_fields=frozenset(absent)
    )


def _iter_rows(text: str, header: Header) -> Iterator[tuple[int, list[str]]]:
    """Yield the rows that are not empty, each with the number of its first line."""
    try:
        for record in csv_records.iter_records(text, header.separator, header.line):
            yield record.line, record.cells
    except csv_records.CsvQuoteError as error:
        raise build_format_error(str(error), "Fix that row, or export the file again.") from error


def _find_row_problem(
    cells: Sequence[str], header: Header, columns: Mapping[str, list[int]]
) -> str:
    if any(map(str.strip, cells[len(header.names) :])):
        return (
            f"the row has {len(cells)} cells, but the header has {len(header.names)}. A cell that "
            "contains the separator must be in quotes"
        )
    identifying = [index for field in ("id", "status") for index in columns[field]]
    if not any(index < len(cells) and cells[index].strip() for index in identifying):
        return "the row has neither an issue key nor a status, so it may not be an issue"
    return ""


def _get_first(row: _Row, field: str) -> str:
    """Return a field's first value, without the quote that keeps it from being a formula."""
    return csv_records.remove_formula_guard(row[field][0]) if row[field] else ""


def _split_values(row: _Row, field: str) -> list[str]:
    parts = (part.strip() for cell in row[field] for part in re.split(r"[,;\n]", cell))
    return [part for part in parts if part]


def _read_issue(line: int, row: _Row) -> SourceTask:
    return SourceTask(
        line=line,
        id=_get_first(row, "id").upper(),
        title=_get_first(row, "title"),
        details=join_sections(
            ("", _get_first(row, "description")),
            ("Acceptance criteria", _get_first(row, "criteria")),
        ),
        status=_read_status(row),
        status_text=_get_first(row, "status"),
        priority=parse_priority(_get_first(row, "priority")),
        kind=_get_first(row, "kind"),
        labels=tuple(_split_values(row, "labels")),
    )


def _read_status(row: _Row) -> Status:
    """Read the status. For a team's own status, use the columns that the tracker derives."""
    status = parse_status(_get_first(row, "status"))
    resolution = parse_status(_get_first(row, "resolution"))
    if status == "unknown" and row["category"]:
        status = parse_status(_get_first(row, "category"))
    if status == "unknown" or not row["status"]:
        if resolution in {"done", "cancelled"}:
            return resolution
        if re.search(r"\d{2}", _get_first(row, "canceled")):
            return "cancelled"
        if re.search(r"\d{2}", _get_first(row, "completed")):
            return "done"
    return "cancelled" if status == "done" and resolution == "cancelled" else status


def _normalize_number(text: str) -> str:
    """Undo a spreadsheet's formatting of an issue number, such as `101.0` or `1.01E+02`."""
    try:
        return str(float(text))
    except ValueError:  # It is a key.
        return text


def _link_issues(tasks: Sequence[SourceTask], rows: Sequence[_Row]) -> None:
    """Set parents and dependencies. Jira refers to issues by key or by number."""
    # A row without a key or status, such as a total, is not an issue and has no links.
    pairs = [pair for pair in zip(tasks, rows, strict=True) if pair[1]["id"] or pair[1]["status"]]
    keys = {
        _normalize_number(row["number"][0]): task.id
        for task, row in pairs
        if row["number"] and task.id
    }
    ids = {task.id for task in tasks}

    def list_linked_keys(row: _Row, field: str) -> list[str]:
        names = (
            name if name.upper() in ids else name.removeprefix("#")
            for name in _split_values(row, field)
            if name.upper() in ids or normalize_word(name) not in {"", "none", "na"}
        )
        return [keys.get(_normalize_number(name), name.upper()) for name in names]

    blockers = group_pairs(
        (blocked, task.reference)
        for task, row in pairs
        for blocked in list_linked_keys(row, "blocks")
    )
    for task, row in pairs:
        task.parent = next(iter(list_linked_keys(row, "parent")), "")
        task.depends = (*list_linked_keys(row, "depends"), *blockers.get(task.id, ()))
