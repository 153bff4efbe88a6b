"""Copies other people's workbooks, and asks three other readers whether the copies are whole."""

from __future__ import annotations

import io
import warnings
from collections import Counter
from pathlib import Path

import openpyxl
from tests.support.workbooks import readers
from tests.support.workbooks.samples import label_workbook

from bench.speed.timing import report_progress
from waggle.agents.tables.table_file import parse_file
from waggle.base.errors import WaggleError

WHOLE = "Came back whole"
NO_TABLE = "Has no table"
HEADER_ROWS_MAX = 20


def find_column(data: bytes) -> tuple[str, str] | None:
    """Return the sheet and the name of the longest column under a header, as openpyxl sees it."""
    with warnings.catch_warnings(action="ignore"):
        book = openpyxl.load_workbook(io.BytesIO(data), read_only=True)
    found = []
    for sheet in book.worksheets:
        cells = readers.read_cells(data, sheet.title)
        texts = {place: text for place, text in cells.items() if isinstance(text, str)}
        widths = Counter(row for row, _ in texts if row <= HEADER_ROWS_MAX)
        if sheet.sheet_state != "visible" or not widths:
            continue
        header = min(widths, key=lambda row: (-widths[row], row))
        names = Counter(text.strip().lower() for (row, _), text in texts.items() if row == header)
        for column, rows in Counter(column for row, column in cells if row > header).items():
            name = texts.get((header, column), "").strip()
            if name and names[name.lower()] == 1:
                found.append((rows, -column, sheet.title, name))
    return max(found)[2:] if found else None


def check_answers(name: str, data: bytes, copy: bytes, sheet: str, column: str) -> bool:
    """Return whether each answer, which repeats its row's cell, is in the row of that cell."""
    table = parse_file(name, data, [column], sheet)
    assert table.origin is not None
    given = table.origin.columns[table.find_column(column)]
    cells = readers.read_cells(copy, sheet)
    for row in table.origin.rows:
        answer = cells.get((row.number, table.origin.last_column + 1))
        cell = cells.get((row.number, given))
        # openpyxl gives numbers and dates in another form, and leaves some escapes as they are.
        is_comparable = isinstance(cell, str) and cell.strip() and "_x" not in f"{cell}{answer}"
        if answer is None or (is_comparable and answer != f"of {cell}"):
            return False
    return True


def copy_workbook(path: Path, copy_path: Path) -> str:
    """Write the copy of `path` if there is one, and return the outcome as far as openpyxl knows."""
    data = path.read_bytes()
    try:
        target = find_column(data)
    except Exception:  # noqa: BLE001 - openpyxl raises anything for a file that it cannot read
        return "openpyxl cannot read it, so it cannot be judged"
    if target is None:
        return NO_TABLE
    sheet, column = target
    try:
        copy = label_workbook(path.name, data, column=column, sheet=sheet).data
    except WaggleError as error:
        report_progress(error.message)
        return "Refused with a message"
    if readers.list_damage(data, copy, sheet):
        return "Damaged"
    if not check_answers(path.name, data, copy, sheet, column):
        return "An answer is not beside its row"
    copy_path.write_bytes(copy)
    return WHOLE


def judge_workbooks(paths: list[Path], work_dir: Path) -> dict[Path, str]:
    """Return the outcome for each of `paths`."""
    copies = {path: work_dir / f"{number}{path.suffix}" for number, path in enumerate(paths)}
    outcomes = {path: copy_workbook(path, copies[path]) for path in paths}
    whole = [path for path in paths if outcomes[path] == WHOLE]
    written = [copies[path] for path in whole]
    problems_before = readers.list_structure_problems(whole)
    problems_after = readers.list_structure_problems(written)
    saved = readers.save_in_libreoffice(work_dir, written)
    for index, path in enumerate(whole):
        if problems_after[index] - problems_before[index]:
            outcomes[path] = "Apache POI finds a new problem"
        elif not saved[index].exists():
            outcomes[path] = "LibreOffice cannot open it"
    return outcomes
