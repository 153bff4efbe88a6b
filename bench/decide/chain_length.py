"""The CPU time and the memory at the end of a long chain, compared with its start."""

from __future__ import annotations

import sys
from pathlib import Path
from statistics import fmean, median

import msgspec

from bench.decide.paired_chain import PairedRun
from bench.decide.processes import create_project, run_measured
from bench.decide.tables import format_goal_cells, format_table
from bench.decide.workload import EARLY_STEP
from bench.speed.timing import format_quantity, report_progress

CPU_RATIO_MAX = 1.1
MEMORY_RATIO_MAX = 2
MIB = 1024 * 1024


def measure_chain_length(work_dir: Path, steps: int, window: int) -> str:
    """Run one chain of `steps` steps, and compare its last `window` steps with early ones."""
    report_progress(f"Running a chain of {steps:,} steps...")
    arguments = (create_project(work_dir), create_project(work_dir), steps, window)
    argv = [sys.executable, "-m", "bench.decide.paired_chain", *map(str, arguments)]
    run = msgspec.json.decode(run_measured(argv)[1], type=PairedRun)
    early_steps = slice(EARLY_STEP - 1, EARLY_STEP - 1 + window)

    early = run.new_cpu_s[early_steps]
    late = run.long_cpu_s[-window:]
    warm = run.long_cpu_s[early_steps.start :]
    tenths = [warm[len(warm) * n // 10 : len(warm) * (n + 1) // 10] for n in range(10)]
    whole_mean = (sum(run.long_cpu_s) + run.closing_cpu_s) / steps
    comparisons = {
        "CPU, median of the window": (median(early), median(late)),
        "CPU, mean of the window": (fmean(early), fmean(late)),
        "CPU, mean of the first and the last tenth": (fmean(tenths[0]), fmean(tenths[-1])),
    }
    rows = []
    for name, (first, last) in comparisons.items():
        goal = format_goal_cells(last / first, CPU_RATIO_MAX)
        rows.append([name, _format_time(first), _format_time(last), *goal])
    peaks = [format_quantity(size / MIB, "MiB") for size in (run.early_peak_bytes, run.peak_bytes)]
    goal = format_goal_cells(run.peak_bytes / run.early_peak_bytes, MEMORY_RATIO_MAX)
    rows.append(["Peak memory", *peaks, *goal])

    slowest = max(warm)
    notes = [
        f"The mean of each tenth: {', '.join(_format_time(fmean(part)) for part in tenths)}.",
        (
            f"The slowest step was number {EARLY_STEP + warm.index(slowest):,}, with "
            f"{_format_time(slowest)}. The last commit took {_format_time(run.closing_cpu_s)}."
        ),
        f"The mean of the whole chain, with that commit, is {_format_time(whole_mean)}.",
    ]
    parts = [
        (
            f"The windows are steps {EARLY_STEP} to {early_steps.stop:,} and "
            f"{steps - window + 1:,} to {steps:,}."
        ),
        format_table(("Measure", "Early", "Late", "Ratio", "Goal", "Met"), rows),
        "\n".join(notes),
    ]
    return "\n\n".join(parts)


def _format_time(seconds: float) -> str:
    return format_quantity(seconds, "s")
