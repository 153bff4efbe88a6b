"""Reads the tables of a Markdown list as if they were a tracker's export."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.workqueue.taskfile.formats import tracker_csv
from waggle.workqueue.taskfile.formats.model import SourceTask, join_sections
from waggle.workqueue.taskfile.formats.vocabulary import (
    STATUS_BY_SECTION,
    normalize_word,
    parse_stated_status,
)
from waggle.workqueue.taskfile.headings import Heading, get_section_kind
from waggle.workqueue.taskfile.markdown import Block

_TITLE_COLUMNS = ("task", "item", "description")
"""What boards call the title, best first. In an export, these columns mean something else."""
_FIRST_ROW_OFFSET = 3
"""The line of a table's first row, after its header and the line of dashes."""


def read_table(block: Block, headings: Sequence[Heading]) -> list[SourceTask] | None:
    """Return a task for each row of `block`, or None if it is not a table of tasks.

    It is one if it has titles, and either its own statuses or a heading such as Ready.
    """
    section = get_section_kind(headings)
    labels, *rows = block.rows
    header = _build_header(labels, block.start + 1)
    if section in {"notes", "context"} or not header.find_columns("title"):
        return None
    if not header.find_columns("status"):
        if not any(heading.kind for heading in headings):
            return None
        header.names.append("status")
        rows = [(*cells, "open") for cells in rows]
    numbered = list(enumerate(map(list, rows), block.start + _FIRST_ROW_OFFSET))
    cells_by_line = dict(numbered)
    tasks = tracker_csv.read_rows(header, numbered).tasks
    for task in tasks:
        if task.status == "unknown":  # People add remarks, as in `Done (May)`.
            task.status = parse_stated_status(f"Status: {task.status_text}")[0]
        if task.status in {"open", "started"}:
            task.status = STATUS_BY_SECTION.get(section, task.status)
        others = [(labels[i], cells_by_line[task.line][i]) for i in header.list_unread_columns()]
        task.details = join_sections(("", task.details), *others)
    return tasks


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
