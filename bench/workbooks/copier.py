"""Copies one workbook in a process of its own: `copier.py WAY PATH`. Prints what that has used."""

from __future__ import annotations

import json
import re
import sys
import time
from pathlib import Path


def copy_with_waggle(path: Path) -> None:
    """Do what a run does with the file: read it, check it before paying, and write the answers."""
    from waggle.agents.tables.output_rows import check_output_format, encode_rows
    from waggle.agents.tables.table_file import parse_file
    from waggle.agents.tables.table_result import DecidedRow

    table = parse_file(path.name, path.read_bytes(), ["text"])
    check_output_format(path.name, table, "", explains=False)
    rows = [
        DecidedRow(number=n, status="decided", value="sales", votes=2, samples=2, task=f"{n:064x}")
        for n in range(len(table.rows))
    ]
    path.with_name("copy.xlsx").write_bytes(encode_rows(path.name, table, rows, "").data)


def copy_with_openpyxl(path: Path) -> None:
    """Load and save the workbook, without adding a cell."""
    import openpyxl

    openpyxl.load_workbook(path).save(path.with_name("copy.xlsx"))


WAYS = {"openpyxl": copy_with_openpyxl, "waggle": copy_with_waggle}

if __name__ == "__main__":
    WAYS[sys.argv[1]](Path(sys.argv[2]))
    # `ru_maxrss` would start at the size of the parent.
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    peak_mib = int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) / 1024
    print(json.dumps([time.process_time(), peak_mib]))
