"""Measure what waggle adds to a task, beside a plain script. This needs Linux."""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.errors import BenchmarkError
from bench.pace.django_queue import STARTS_PER_TASK_MAX, TASKS, count_starts
from bench.pace.project import Cost, PaceProject
from bench.pages import get_page, write_results_rows

HEADER = "| What | Measured | Result |\n|---|---|---|"
SIZES = {
    "agent": (20, "the seconds that an agent takes (slots, chain)"),
    "suite": (10, "the seconds that the whole suite takes (slots, chain, moved)"),
    "review": (20, "the seconds that a review takes (slots, chain)"),
    "tasks": (12, "the number of independent tasks (slots, disk)"),
    "files": (30_000, "the number of source files (cpu)"),
    "history": (18_250, "the number of finished tasks (history)"),
    "idle": (60, "the seconds for which an idle worker is watched (history)"),
}
SLOTS = 4
CHAIN_TASKS = 4
CPU_TASKS = 3
QUEUE_STARTS = 2
"""The baseline and the test of the branch, which belong to no candidate."""


@dataclass(frozen=True)
class PaceFigure:
    """A row of the table. A `value` above `limit` is a regression."""

    label: str
    measured: str
    value: float
    limit: float

    def __str__(self) -> str:
        return f"| {self.label} | {self.measured} | {self.value:.3g} |"


def _compare(label: str, value: float, other: float, unit: str, limit: float) -> PaceFigure:
    return PaceFigure(label, f"{value:.2f} against {other:.2f} {unit}", value / other, limit)


def _measure_starts(_args: Namespace, root: Path) -> Iterator[PaceFigure]:
    project = PaceProject(root=root)
    project.measure_script(1)
    script = len(project.list_times("tests-started"))
    project.add_tasks(1)
    project.measure_worker()
    total = len(project.list_times("tests-started")) - script
    project.run_waggle("next")
    if "1 verified" not in project.output.read_text():
        raise BenchmarkError(f"the candidate is not verified:\n{project.output.read_text()}")
    measured = f"{total} with the baseline and the branch; script: {script}"
    yield PaceFigure("Starts for one verified candidate", measured, total - QUEUE_STARTS, 5)


def _measure_django(_args: Namespace, _root: Path) -> Iterator[PaceFigure]:
    total = count_starts().total
    label = "Starts for a task with two attempts, on Django"
    yield PaceFigure(label, f"{total} for {TASKS} tasks", total / TASKS, STARTS_PER_TASK_MAX)


def _measure_elapsed(args: Namespace, root: Path, *, is_chain: bool) -> Iterator[PaceFigure]:
    project = PaceProject(root=root, agent_s=args.agent, suite_s=args.suite, review_s=args.review)
    if is_chain:
        count, slots, limit, name = CHAIN_TASKS, 1, 1.2, f"a chain of {CHAIN_TASKS}"
    else:
        count, slots, limit, name = args.tasks, SLOTS, 0.8, f"{args.tasks} tasks on {SLOTS} slots"
    script = project.measure_script(count, slots)
    project.add_tasks(count, is_chain=is_chain)
    worker = project.measure_worker("--jobs", str(SLOTS))
    label = f"Elapsed time of {name}, against the script"
    yield _compare(label, worker.elapsed_s, script.elapsed_s, "s", limit)


def _measure_moved(args: Namespace, root: Path) -> Iterator[PaceFigure]:
    project = PaceProject(root=root, suite_s=args.suite, agent_s=3600)
    project.add_tasks(1)  # its agent shows that the first baseline has passed
    with project.keep_worker_running() as worker:
        worker.wait_until(lambda: project.list_times("agent-1"))
        project.run_shell("echo 'x = 1' > app/outside.py; git add app; git commit -m Outside")
        moved_s = time.time()
        project.add_tasks(1)
        worker.wait_until(lambda: project.list_times("agent-2"))
    started_s = project.list_times("agent-2")[0]
    runs = sum(moved_s < ended_s < started_s for ended_s in project.list_times("tests-ended"))
    measured = f"the agent started after {started_s - moved_s:.1f} s"
    yield PaceFigure("Test runs that a free slot waits for after main moves", measured, runs, 0)


def _measure_cpu(args: Namespace, root: Path) -> Iterator[PaceFigure]:
    test = "python -m pytest -q tests"
    project = PaceProject(root=root, files=args.files, test=test)
    script_s = project.measure_script(CPU_TASKS).cpu_s / CPU_TASKS
    project.add_tasks(CPU_TASKS)
    worker_s = project.measure_worker().cpu_s / CPU_TASKS
    label = f"CPU of one task at {args.files:,} files, against the script"
    yield _compare(label, worker_s, script_s, "s", 12)


def _measure_aged(args: Namespace, root: Path, finished: int) -> tuple[float, Cost, Cost]:
    """Return the CPU seconds of an idle minute, and a task's cost with and without waggle."""
    project = PaceProject(root=root, files=300)
    project.add_tasks(1)
    project.measure_worker("--land")
    project.run(sys.executable, str(Path(__file__).with_name("aging.py")), str(finished - 1))
    project.run_waggle("seal")
    project.run("git", "gc", "-q")
    project.run_waggle("next")
    project.measure_worker()  # it catches up with the copied tasks
    with project.keep_worker_running() as worker:
        worker.wait_until(lambda: "waggle.git" in worker.log.read_text())
        time.sleep(args.idle / 4)
        before_s = worker.read_cpu_s()
        time.sleep(args.idle)
        idle_s = max(worker.read_cpu_s() - before_s, 1 / os.sysconf("SC_CLK_TCK"))
    project.add_tasks(1)
    return idle_s * 60 / args.idle, project.measure_worker("--land"), project.measure_script(1)


def _measure_history(args: Namespace, root: Path) -> Iterator[PaceFigure]:
    first_idle_s, first, script = _measure_aged(args, root / "new", 1)
    idle_s, last, _ = _measure_aged(args, root / "old", args.history)
    when = f"after {args.history:,} tasks, against the first day"
    yield _compare(f"CPU of an idle minute {when}", idle_s, first_idle_s, "s", 3)
    unit = f"s; script: {script.cpu_s:.2f} s"
    yield _compare(f"CPU of one more task {when}", last.cpu_s, first.cpu_s, unit, 2)
    yield _compare(f"Peak memory {when}", last.peak_mib, first.peak_mib, "MiB", 2)


def _measure_disk(args: Namespace, root: Path) -> Iterator[PaceFigure]:
    def measure_kib(*names: str) -> float:
        paths = (path for name in names for path in (root / name).rglob("*"))
        return sum(path.lstat().st_blocks for path in paths) / 2 / int(args.tasks)

    def measure_script_kib() -> float:
        return measure_kib("plain/.git") - measure_kib("plain/.git/objects")

    project = PaceProject(root=root)
    empty = measure_script_kib()
    project.measure_script(args.tasks)
    script = measure_script_kib() - empty
    project.run_waggle("status")  # creates the empty databases
    places = ("repo/.git/waggle", "home")
    empty = measure_kib(*places)
    project.add_tasks(args.tasks)
    project.measure_worker("--land")
    measured = f"{measure_kib(*places) - empty:.0f} KiB before `clean`; script: {script:.1f} KiB"
    project.run_waggle("clean", "--yes")
    kept = measure_kib(*places) - empty
    yield PaceFigure("KiB kept for a landed task after `clean`", measured, kept, 15)


MODES: dict[str, Callable[[Namespace, Path], Iterator[PaceFigure]]] = {
    "starts": _measure_starts,
    "django": _measure_django,
    "slots": partial(_measure_elapsed, is_chain=False),
    "chain": partial(_measure_elapsed, is_chain=True),
    "moved": _measure_moved,
    "cpu": _measure_cpu,
    "history": _measure_history,
    "disk": _measure_disk,
}


def main() -> int:
    """Print each figure, and return 1 if one exceeds its limit."""
    parser = argparse.ArgumentParser(prog="python -m bench pace", description=__doc__)
    parser.add_argument("mode", nargs="?", choices=MODES, help="default: all of them")
    for name, (size, text) in SIZES.items():
        parser.add_argument(f"--{name}", type=int, default=size, help=f"{text}; default: {size}")
    args = parser.parse_args()
    if min(args.tasks, args.files, args.history, args.idle) < 1:
        parser.error("--tasks, --files, --history and --idle must be at least 1")
    is_standard = all(vars(args)[name] == parser.get_default(name) for name in SIZES)
    has_regressed = False
    print(f"load before the run: {os.getloadavg()[0]:.2f}\n\n{HEADER}", flush=True)
    for mode in [args.mode] if args.mode else MODES:
        with tempfile.TemporaryDirectory(prefix="waggle-pace-") as directory:
            for figure in MODES[mode](args, Path(directory).resolve()):
                print(figure, flush=True)
                if figure.value > figure.limit:
                    print(f"this exceeds the limit of {figure.limit:g}", file=sys.stderr)
                    has_regressed = True
                if is_standard:
                    write_results_rows(get_page("pace"), f"{HEADER}\n{figure}")
    return int(has_regressed)


if __name__ == "__main__":
    sys.exit(main())
