"""Reads and edits workbooks with openpyxl, as a user of the output would."""

import os
import time

import openpyxl


def read_records(path, sheet, header_row=1):
    """Return the saved values of each row below `header_row`, by the names of their columns."""
    cells = openpyxl.load_workbook(path, data_only=True)[sheet]
    header, *rows = cells.iter_rows(min_row=header_row, values_only=True)
    return [dict(zip(header, row, strict=True)) for row in rows]


def edit_workbook(path, sheet, values):
    """Save the workbook at `path` again, with `values` in the cells with those addresses."""
    book = openpyxl.load_workbook(path)
    for address, value in values.items():
        book[sheet][address] = value
    book.save(path)
    # A file's time comes from a coarser clock than that of a decision.
    os.utime(path, ns=(time.time_ns(), time.time_ns()))
