"""Measure the overhead of a queue run beyond the agents' own time.

python -m bench queue [--tasks 18] [--results 512] [--merges 64] [--sigbound PROGRAM]
"""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from bench.pages import get_page, write_results
from bench.queue_runs.devices import AGENT_S, Devices, Outcome
from bench.queue_runs.merging import Sizes, measure_merge_methods
from bench.speed.timing import report_progress

PAGE = get_page("queue")
FLEETS = ((1, 1), (1, 3), (1, 9), (3, 1), (3, 3))
"""The number of devices, and of concurrent agents on each."""
DEPENDENT_TASKS = 10
"""The number of tasks that depend on the rejected candidate."""


def _format_row(*cells: object) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def _format_throughput_row(devices: int, jobs: int, outcome: Outcome, ledger: str) -> str:
    ideal_s = AGENT_S * outcome.tasks / (devices * jobs)
    return _format_row(
        devices,
        jobs,
        ledger,
        f"{outcome.tasks_per_hour:,.0f}",
        f"{outcome.seconds / ideal_s:.1f}",
        f"{outcome.done} of {outcome.tasks}",
        outcome.started - outcome.done,
        outcome.concurrent_duplicates,
    )


def measure_throughput(directory: Path, tasks: int) -> Iterator[str]:
    """Process the tasks with increasing numbers of agents."""
    yield (
        "| devices | agents each | ledger | tasks per hour | time relative to agents alone | "
        "done | wasted starts | concurrent duplicates |"
    )
    yield "|---|---|---|---|---|---|---|---|"
    for devices, jobs in FLEETS:
        for ledger in (False, True) if devices > 1 else (False,):
            name = f"{devices}-{jobs}-{ledger}"
            outcome = Devices(directory / name, devices, ledger=ledger).work(tasks, jobs)
            report_progress(f"{devices} devices, {jobs} agents each, ledger {ledger}: {outcome}")
            yield _format_throughput_row(devices, jobs, outcome, "yes" if ledger else "no")


def measure_merging(directory: Path, sizes: Sizes, merges: int, sigbound: str) -> Iterator[str]:
    """Merge many candidates into one tree, and compare with other tools."""
    for row in measure_merge_methods(directory, sizes, merges, sigbound):
        yield (
            f"Merging {row.label}, with one commit each, takes {row.measured}; "
            f"{row.baseline_label}: {row.baseline}."
        )


def measure_rejection(directory: Path) -> Iterator[str]:
    """Reject the candidate with the most dependents."""
    devices = Devices(directory, 1)
    clone = devices.clones[0]
    first = devices.add(["first"])[0]
    devices.start(clone, 1, race=2).wait()  # the second agent's candidate is the runner-up
    devices.add([f"above{number}" for number in range(DEPENDENT_TASKS)], first)
    devices.start(clone, 4).wait()
    result = devices.waggle(clone, "choose", first)["winner"]["id"]
    devices.waggle(clone, "reject", result, "--reason", "measured")
    started_at = time.perf_counter()
    after = devices.waggle(clone, "next")
    seconds = time.perf_counter() - started_at
    again = after["counts"].get("ready", 0) + after["counts"].get("waiting", 0)
    report_progress(f"rejected: {seconds:.2f} s, {after['counts']}")
    yield (
        f"After a candidate with {DEPENDENT_TASKS} dependents is rejected, rebuilding the branch "
        f"on its task's runner-up takes {seconds:.1f} s; {again} tasks have to be redone."
    )


def measure_restart(directory: Path) -> Iterator[str]:
    """Kill a running worker and restart it."""
    devices = Devices(directory, 1)
    clone = devices.clones[0]
    devices.add(["lonely"])
    worker = devices.start(clone, 1)
    while not devices.count_attempts()[0]:
        time.sleep(0.05)
    devices.kill(worker)
    started_at = time.monotonic()
    again = devices.start(clone, 1)
    while devices.count_attempts()[0] < 2:
        time.sleep(0.05)
    seconds = time.monotonic() - started_at
    again.wait()
    report_progress(f"killed: {seconds:.1f} s until its task resumed")
    yield (
        f"A worker that is killed and restarted resumes its task after {seconds:.1f} s; other "
        "devices take the task when its 15-minute lease expires."
    )


def main() -> None:
    """Run the benchmarks and write their page."""
    parser = argparse.ArgumentParser(
        prog="python -m bench queue", description="Measure the overhead of queue runs."
    )
    parser.add_argument("--tasks", type=int, default=18)
    parser.add_argument("--results", type=int, default=512)
    parser.add_argument("--merges", type=int, default=64)
    parser.add_argument(
        "--sigbound", default="", help="the path of Sigbound's `sigbench`, to measure it too"
    )
    options = parser.parse_args()
    sizes = Sizes(results=options.results)
    with tempfile.TemporaryDirectory(prefix="waggle-queue-") as name:
        directory = Path(name)
        table = "\n".join(measure_throughput(directory / "work", options.tasks))
        parts = [
            *measure_merging(directory / "merging", sizes, options.merges, options.sigbound),
            *measure_rejection(directory / "rejecting"),
            *measure_restart(directory / "killed"),
        ]
    text = (
        f"Measured on {os.cpu_count()} cores. Scripted agents take {AGENT_S:g} s "
        f"for each of {options.tasks} tasks, all of which add a line to one list.\n\n{table}\n\n"
        + "\n".join(f"- {part}" for part in parts)
    )
    write_results(PAGE, text)


if __name__ == "__main__":
    main()
