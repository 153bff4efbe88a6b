"""Reads the tables of a Markdown list as if they were a tracker's export."""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.workqueue.taskfile.formats import tracker_csv
from waggle.workqueue.taskfile.formats.checklist import MARKS
from waggle.workqueue.taskfile.formats.model import SourceTask, join_sections
from waggle.workqueue.taskfile.formats.vocabulary import (
    STATUS_BY_SECTION,
    normalize_word,
    parse_stated_status,
    parse_status,
)
from waggle.workqueue.taskfile.headings import Heading, get_section_kind
from waggle.workqueue.taskfile.markdown import Block

_TITLE_COLUMNS = ("task", "item", "description")
"""What boards call the title, best first. In an export, these columns mean something else."""
_FIRST_ROW_OFFSET = 3
"""The line of a table's first row, after its header and the line of dashes."""
_CHECKBOX = re.compile(
    r"(?:[-*] )?`?(?:\[ ?(?P<mark>[^\w\[\]]?|[xX]) ?\](?![(\[])|(?P<empty>[☐⬜□🔲])|[☑☒✅✔✓])"
    r"\ufe0f?`?\s*"
)
"""Markdown has no checkboxes in tables, so people also draw them."""


def read_table(block: Block, headings: Sequence[Heading]) -> list[SourceTask] | None:
    """Return a task for each row of `block`, or None if it is not a table of tasks.

    It is one if it has titles, and either checkboxes, its own statuses or a heading such as Ready.
    """
    section = get_section_kind(headings)
    labels, *rows = block.rows
    header = _build_header(labels, block.start + 1)
    if section in {"notes", "context"} or not header.find_columns("title"):
        return None
    cells_by_line = dict(enumerate(map(list, rows), block.start + _FIRST_ROW_OFFSET))
    box_column = _find_checkbox_column(header, rows)
    marks = {} if box_column is None else _take_marks(header, cells_by_line, box_column)
    if not header.find_columns("status"):
        if not marks and not any(heading.kind for heading in headings):
            return None
        header.names.append("status")
        for cells in cells_by_line.values():
            cells.append("open")
    tasks = tracker_csv.read_rows(header, list(cells_by_line.items())).tasks
    for task in tasks:
        if task.status == "unknown":  # People add remarks, as in `Done (May)`.
            task.status = parse_stated_status(f"Status: {task.status_text}")[0]
        if mark := marks.get(task.line):
            task.status = MARKS.get(mark, "unknown")
            task.status_text = f"[{mark}]"
        if task.status in {"open", "started"}:
            task.status = STATUS_BY_SECTION.get(section, task.status)
        others = [(labels[i], cells_by_line[task.line][i]) for i in header.list_unread_columns()]
        task.details = join_sections(("", task.details), *others)
    return tasks


def marks_tasks(block: Block, headings: Sequence[Heading]) -> bool:
    """Return whether the table `block` has checkboxes or statuses for the file's current tasks."""
    if get_section_kind(headings) not in {"open", "blocked"}:
        return False
    labels, *rows = block.rows
    header = _build_header(labels, block.start + 1)
    has_state = header.find_columns("status") or _find_checkbox_column(header, rows) is not None
    return bool(has_state)


def _find_checkbox_column(header: tracker_csv.Header, rows: Sequence[Sequence[str]]) -> int | None:
    """Return the column whose checkboxes say which rows are done, if there is one."""
    # Under another name, such as Urgent, a tick means something else.
    done_columns = [
        index
        for index, name in enumerate(header.names)
        if name in {"", "x", "check", "checkbox"} or parse_status(name) == "done"
    ]
    for index in header.find_columns("status") or done_columns:
        if any(_CHECKBOX.fullmatch(cells[index]) for cells in rows):
            return index
    for index in header.find_columns("title"):
        if any(_CHECKBOX.match(cells[index]) for cells in rows):
            return index
    return None


def _take_marks(
    header: tracker_csv.Header, cells_by_line: dict[int, list[str]], column: int
) -> dict[int, str]:
    """Return the marks in `column` by line, and remove them from titles and details."""
    is_status = column in header.find_columns("status")
    marks = {}
    for line, cells in cells_by_line.items():
        box = _CHECKBOX.match(cells[column])
        rest = cells[column][box.end() :] if box else ""
        if box is None or (is_status and rest):  # a status in words says more
            continue
        marks[line] = _read_mark(box)
        cells[column] = "open" if is_status else rest
    return marks


def _read_mark(box: re.Match[str]) -> str:
    """Return the key in `MARKS` for a match of `_CHECKBOX`."""
    if box["mark"] is not None:
        return box["mark"].strip().lower()
    return "" if box["empty"] else "x"


def _build_header(labels: Sequence[str], line: int) -> tracker_csv.Header:
    header = tracker_csv.Header(line=line, separator="|", names=list(map(normalize_word, labels)))
    names = header.names
    for name in _TITLE_COLUMNS:
        if name in names and not header.find_columns("title"):
            names[names.index(name)] = "title"
    # Otherwise `#` only counts the rows, and each table starts at 1 again.
    if "#" in labels and header.find_columns("depends") and not header.find_columns("id"):
        names[labels.index("#")] = "id"
    return header
