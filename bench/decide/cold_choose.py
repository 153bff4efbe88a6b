"""The CPU time of `waggle choose` in a new process, at the end of a short and of a long chain."""

from __future__ import annotations

import sys
from pathlib import Path

from bench.decide.processes import create_project, run_chain, run_measured
from bench.decide.tables import divide_rounds, format_goal_cells, format_table
from bench.speed.timing import Timer, measure_alternately

RATIO_MAX = 1.5


def prepare_choose(work_dir: Path, steps: int) -> Timer:
    """Run a chain of `steps` steps, and return a timer of `waggle choose` for its last one."""
    project = create_project(work_dir)
    run = run_chain("waggle", project, steps)
    argv = [sys.executable, "-m", "waggle", "-C", str(project), "choose", run.last_task]

    def measure_choose() -> float:
        cpu_s, output = run_measured(argv)
        assert str(run.value).encode() in output, "choose has not shown the answer"
        return cpu_s

    return measure_choose


def measure_cold_choose(work_dir: Path, steps: int, repeats: int) -> str:
    """Compare the command at step `steps` with the command at step 1, and return the table."""
    prepare_choose(work_dir, 1)()  # compiles the bytecode without touching the measured spaces
    timers = prepare_choose(work_dir, 1), prepare_choose(work_dir, steps)
    rows = []
    # The first call may store what it has derived, and a median would hide that work.
    for name, count in (("The first after the chain", 1), (f"The next {repeats}", repeats)):
        short, long = measure_alternately(count, *timers)
        rows.append([name, short, long, *format_goal_cells(divide_rounds(long, short), RATIO_MAX)])
    header = ("Call", "CPU at step 1", f"CPU at step {steps:,}", "Ratio", "Goal", "Met")
    return format_table(header, rows)
