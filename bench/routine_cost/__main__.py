"""Measure whether a period of a routine costs more after many periods, and update the page."""

from __future__ import annotations

import argparse
import os
import tempfile
from pathlib import Path

from bench.decide.tables import divide_rounds, format_goal_cells, format_table
from bench.pages import get_page, write_results
from bench.routine_cost.aging import add_copied_periods
from bench.routine_cost.project import RoutineProject
from bench.speed.fixtures import isolate_environment, run_git
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import Samples, measure_alternately, report_progress

RATIO_MAX = 1.5


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench routine-cost", description=__doc__)
    parser.add_argument("--periods", type=int, default=2000, help="earlier periods (default: 2000)")
    parser.add_argument("--repeats", type=int, default=5, help="rounds (default: 5)")
    parser.add_argument("--out", type=Path, default=get_page("routine-cost"))
    options = parser.parse_args()
    if options.periods < 2 or options.repeats < 1:
        parser.error("it needs at least 2 periods and 1 round")
    return options


def create_aged_project(work_dir: Path, periods: int) -> RoutineProject:
    """Return a project whose routine has had `periods`, of which the first and last were real."""
    project = RoutineProject(work_dir)
    project.measure_period()
    add_copied_periods(project, periods - 2)
    run_git(project.root, "gc", "--quiet")
    project.measure_period()  # its worker catches up with the copies
    return project


def format_results(first: Samples, late: Samples, periods: int) -> str:
    """Return the table of the costs and of the goal."""
    rows: list[list[object]] = [
        ["CPU of the first period", first, "", ""],
        [f"CPU of a period after {periods:,}", late, "", ""],
        ["Their ratio", *format_goal_cells(divide_rounds(late, first), RATIO_MAX)],
    ]
    table = format_table(("Measure", "Result", "Goal", "Met"), rows)
    return f"Medians and ranges of {first.n} rounds.\n\n{table}"


def main() -> None:
    """Measure both kinds of period in turn, print the results, and write them to the page."""
    options = parse_options()
    load = os.getloadavg()[0]
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        work_dir = Path(directory)
        isolate_environment(work_dir)
        report_progress("Writing the earlier periods...")
        aged = create_aged_project(work_dir, options.periods)
        report_progress("Measuring...")
        first, late = measure_alternately(
            options.repeats, lambda: RoutineProject(work_dir).measure_period(), aged.measure_period
        )
        machine = "\n".join(format_machine_info(work_dir, load))
    results = format_results(first, late, options.periods)
    print(results)
    write_results(options.out, f"{results}\n\n{machine}")


if __name__ == "__main__":
    main()
