"""Measure `status` and an idle worker with `--notify`, beside an earlier version. Needs Linux."""

from __future__ import annotations

import argparse
import os
import resource
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from bench.pages import get_page, write_results
from bench.workers.devices import BenchDevices, build_work_arguments

HEADER = "| CPU of | Earlier version | This version | Ratio |\n|---|---|---|---|"
SETTLE_S = 20
"""The time for a worker to finish its baseline, its first sync and its first notification."""
WORK = (*build_work_arguments(0), "--no-reviewer", "--label", "urgent")


def _create_store(root: Path, program: str, tasks: int) -> BenchDevices:
    devices = BenchDevices(root=root, program=program, count=1, has_remote=False)
    python, script = Path(program).with_name("python"), Path(__file__).with_name("backlog.py")
    devices.run(devices.clones[0], str(python), str(script), str(tasks))
    return devices


def _run_waggle(devices: BenchDevices, *arguments: str) -> float:
    """Run a command, and return its CPU time with that of its children."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    devices.run(devices.clones[0], devices.program, *arguments)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _measure_status(
    stores: Sequence[BenchDevices], samples: int, before: Sequence[str] = ()
) -> list[float]:
    """Return the median CPU time of `status` in each of `stores`, after the command `before`."""
    times_s: list[list[float]] = [[] for _ in stores]
    for number in range(samples + 1):
        for devices, own_times_s in zip(stores, times_s, strict=True):
            if before:
                _run_waggle(devices, *before, f"number {number}")
            own_times_s.append(_run_waggle(devices, "status"))
    return [median(own_times_s[1:]) for own_times_s in times_s]  # the first one fills caches


def _read_process_cpu_s(pid: int) -> float:
    """Return the CPU time of the threads of `pid`, which is finer than that in clock ticks."""
    threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(path.read_text().split()[0]) for path in threads) / 1e9


def _measure_idle_workers(stores: Sequence[BenchDevices], duration_s: int) -> list[float]:
    """Return the CPU time a minute of a worker in each of `stores`. They run at the same time."""
    with ExitStack() as stack:
        arguments = (*WORK, "--until", "stopped", "--notify", "cat > /dev/null")
        workers = [
            stack.enter_context(devices.keep_running(devices.clones[0], *arguments))
            for devices in stores
        ]
        time.sleep(SETTLE_S)
        before_s = [_read_process_cpu_s(worker.pid) for worker in workers]
        time.sleep(duration_s)
        after_s = [_read_process_cpu_s(worker.pid) for worker in workers]
    return [(end - start) * 60 / duration_s for start, end in zip(before_s, after_s, strict=True)]


def _iter_results(
    stores: Sequence[BenchDevices], args: argparse.Namespace
) -> Iterator[tuple[str, list[float]]]:
    yield "`status`, where no worker has run", _measure_status(stores, args.samples)
    for devices in stores:
        _run_waggle(devices, "task", "add", "Review", "--review", "--label", "urgent")
        _run_waggle(devices, *WORK)
    yield "`status`, with a queue and a change in review", _measure_status(stores, args.samples)
    after_fact = _measure_status(stores, args.samples, ("fact", "add", "bench", "note"))
    yield "The same, just after a fact was added", after_fact
    after_task = _measure_status(stores, args.samples, ("task", "add"))
    yield "The same, just after a task was added", after_task
    yield "An idle worker with `--notify`, in a minute", _measure_idle_workers(stores, args.idle)


def main() -> None:
    """Print each figure. Update the page if the default sizes were used."""
    parser = argparse.ArgumentParser(prog="python -m bench attention", description=__doc__)
    parser.add_argument("earlier", metavar="PATH", help="the `waggle` of an earlier version")
    sizes = {"tasks": 1000, "samples": 21, "idle": 120}
    for name, size in sizes.items():
        parser.add_argument(f"--{name}", type=int, default=size, help=f"default: {size}")
    args = parser.parse_args()
    programs = os.path.abspath(args.earlier), str(Path(sys.executable).with_name("waggle"))
    print(f"load before the run: {os.getloadavg()[0]:.2f}\n\n{HEADER}", flush=True)
    rows = [HEADER]
    # The name is short, because the path of a socket has at most 107 bytes.
    with tempfile.TemporaryDirectory(prefix="wg") as directory:
        stores = [
            _create_store(Path(directory, str(number)), program, args.tasks)
            for number, program in enumerate(programs)
        ]
        for label, (earlier_s, own_s) in _iter_results(stores, args):
            rows.append(
                f"| {label} | {earlier_s:.3f} s | {own_s:.3f} s | {own_s / earlier_s:.2f} |"
            )
            print(rows[-1], flush=True)
    if sizes.items() <= vars(args).items():
        write_results(get_page("attention"), "\n".join(rows))


if __name__ == "__main__":
    main()
