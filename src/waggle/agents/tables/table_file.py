"""Reads the rows of a table from a file in any of the formats that waggle knows. Pure."""

from __future__ import annotations

import os
from collections.abc import Sequence

from waggle.agents.tables.input_rows import InputTable, UnreadableRowsError, parse_table

WORKBOOK_SUFFIXES = (".xlsx", ".xlsm")
_OTHER_WORKBOOK_SUFFIXES = (".xls", ".xlsb", ".ods", ".numbers")
_ZIP_START = b"PK\x03\x04"
_COMPOUND_FILE_START = b"\xd0\xcf\x11\xe0"
"""The old workbooks start with it, and so do the new ones that have a password."""


def parse_file(
    name: str, data: bytes, needed: Sequence[str], sheet: str | None = None
) -> InputTable:
    """Return the rows in the `data` of the file `name`, which has the columns `needed`.

    Of a workbook, this reads `sheet`, or else the one with those columns.
    Raise `invalid` or `limit`.
    """
    if _is_workbook(name, data):
        from waggle.agents.tables.workbooks.sheet_table import parse_workbook  # few runs need it

        return parse_workbook(name, data, needed, sheet)
    suffix = os.path.splitext(name)[1].lower()
    # Many programs export plain text under a workbook's name, and that is read as text.
    is_binary = data.startswith((_ZIP_START, _COMPOUND_FILE_START))
    if is_binary and suffix in (*WORKBOOK_SUFFIXES, *_OTHER_WORKBOOK_SUFFIXES):
        reason = f"it does not read {suffix} files"
        if suffix in WORKBOOK_SUFFIXES:
            reason = "the workbook has a password, or is in Excel's old format"
        raise UnreadableRowsError(
            f"waggle cannot read {name}, because {reason}",
            "Open it in your spreadsheet program, and use Save As or Export to save it as an Excel "
            "workbook (.xlsx) without a password. Then give that file to waggle.",
        )
    return parse_table(name, data, needed)


def parse_all_tables(name: str, data: bytes, needed: Sequence[str]) -> list[InputTable]:
    """Do as `parse_file`, but return every sheet of a workbook that has the columns `needed`."""
    if _is_workbook(name, data):
        from waggle.agents.tables.workbooks.sheet_table import parse_sheets

        return parse_sheets(name, data, needed)
    return [parse_file(name, data, needed)]


def _is_workbook(name: str, data: bytes) -> bool:
    return name.lower().endswith(WORKBOOK_SUFFIXES) and data.startswith(_ZIP_START)
