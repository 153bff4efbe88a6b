"""Measure reading and copying a workbook beside openpyxl, or check a directory of workbooks."""

from __future__ import annotations

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
from collections import Counter
from datetime import date, timedelta
from pathlib import Path

import xlsxwriter

from bench.decide.tables import divide_rounds, format_goal_cells, format_table
from bench.pages import get_page, write_results_section
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import Samples, report_progress
from bench.workbooks.copier import WAYS
from bench.workbooks.public import WHOLE, judge_workbooks

FILE_BYTES_MAX = 4 * 1024 * 1024
"""The other readers take minutes for a larger workbook."""
_WORDS = ("account", "broken", "charge", "delivery", "error", "invoice", "late", "order", "refund")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench workbooks", description=__doc__)
    parser.add_argument("directory", nargs="?", type=Path, help="check the workbooks in it instead")
    parser.add_argument("--rows", type=int, default=50_000, metavar="N", help="(default: 50000)")
    parser.add_argument("--repeats", type=int, default=3, metavar="N", help="rounds (default: 3)")
    parser.add_argument("--out", type=Path, default=get_page("workbooks"))
    return parser.parse_args()


def write_tickets(path: Path, rows: int) -> None:
    """Write a filtered sheet of `rows` tickets, with text, numbers, a date and a formula."""
    chance = random.Random(0)
    with xlsxwriter.Workbook(path, {"default_date_format": "d mmm yyyy"}) as book:
        sheet = book.add_worksheet("Tickets")
        sheet.write_row(0, 0, ["id", "received", "topic", "text", "net", "gross"])
        for row in range(1, rows + 1):
            day = date(2026, 1, 1) + timedelta(days=row % 365)
            text = " ".join(chance.choices(_WORDS, k=30))
            net = chance.randrange(100_000) / 100
            sheet.write_row(row, 0, [row, day, chance.choice(_WORDS), text, net])
            sheet.write_formula(row, 5, f"=E{row + 1}*1.2", None, net * 1.2)
        sheet.autofilter(0, 0, rows, 5)


def measure_cost(work_dir: Path, rows: int, repeats: int) -> str:
    """Return the section on the CPU time and the memory of both ways."""
    load = os.getloadavg()[0]
    path = work_dir / "tickets.xlsx"
    write_tickets(path, rows)
    runs: dict[str, list[list[float]]] = {way: [] for way in WAYS}
    for _ in range(repeats):
        for way in WAYS:
            argv = [sys.executable, str(Path(__file__).with_name("copier.py")), way, str(path)]
            runs[way].append(json.loads(subprocess.check_output(argv)))
    lines = []
    for index, (title, unit) in enumerate([("CPU time", "s"), ("Peak memory", "MiB")]):
        theirs, ours = (Samples(tuple(run[index] for run in runs[way]), unit) for way in WAYS)
        lines.append([title, theirs, ours, *format_goal_cells(divide_rounds(ours, theirs), 1)])
    table = format_table(("Measure", *WAYS, "Ratio", "Goal", "Met"), lines)
    machine = "\n".join(format_machine_info(work_dir, load))
    sizes = f"Medians and ranges of {repeats} rounds of {rows:,} rows."
    return f"## Cost\n\n{sizes}\n\n{table}\n\n{machine}"


def check_directory(directory: Path, work_dir: Path) -> str:
    """Return the section on how the workbooks in `directory` have fared."""
    found = sorted(directory.resolve().glob("*.xls[xm]"))
    paths = [path for path in found if path.stat().st_size <= FILE_BYTES_MAX]
    outcomes = judge_workbooks(paths, work_dir)
    for path, outcome in outcomes.items():
        if outcome != WHOLE:
            report_progress(f"{path.name}: {outcome}")
    table = format_table(("Outcome", "Workbooks"), Counter(outcomes.values()).most_common())
    return (
        f"## Public workbooks\n\nOf {len(found)} files, {len(paths)} were small enough.\n\n{table}"
    )


def main() -> None:
    """Measure or check, print the results, and write them to the page."""
    options = parse_options()
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        if options.directory:
            section = check_directory(options.directory, Path(directory))
        else:
            section = measure_cost(Path(directory), options.rows, options.repeats)
    print(section)
    write_results_section(options.out, section)


if __name__ == "__main__":
    main()
