"""Measure how fast workers react and what they cost. Needs Linux."""

from __future__ import annotations

import argparse
import operator
import os
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

import waggle
from bench.pages import get_page, write_results_rows
from bench.workers.devices import (
    PROGRAM,
    BenchDevices,
    build_work_arguments,
    read_cpu_s,
    wait_until,
)
from bench.workers.model import serve_model
from waggle.core.state.task_lists import read_task_states

HEADER = "| What | Result |\n|---|---|"
STAY = ("--until", "stopped")
SETTLE_S = 8
"""The time for daemons to connect, and for workers to finish their first sync and baseline."""
PAUSE_S = 2.5
"""The time between two samples, so that each finds the workers idle."""
FEW_WAITING = 10
SHORT_RUN, LONG_RUN = 10, 40
"""How many answers a worker gives in the two runs whose difference is the marginal cost."""
BACKLOG_ROUNDS = 3
BACKLOG_KINDS = ("new", "sampled", "held", "chained")
Rows = Iterator[tuple[str, str]]
"""The label and the result of each figure."""


def _start_fleet(
    stack: ExitStack, devices: BenchDevices, agents: list[tuple[int, ...]], *options: str
) -> None:
    """Start each device's daemon, if there is a remote, and a worker with its `agents`, if any."""
    for clone, own_agents in zip(devices.clones, agents, strict=True):
        if devices.has_remote:
            stack.enter_context(devices.keep_running(clone, "up"))
        if own_agents:
            arguments = (*build_work_arguments(*own_agents), *STAY, *options)
            stack.enter_context(devices.keep_running(clone, *arguments))
    time.sleep(SETTLE_S)


def _format_times(samples_s: list[float]) -> str:
    return f"{median(samples_s):.2f} s ({min(samples_s):.2f} to {max(samples_s):.2f})"


def _measure_reaction(root: Path, args: Namespace) -> Rows:
    devices = BenchDevices(root=root, count=2)
    with ExitStack() as stack, waggle.open(devices.clones[0]) as space:
        _start_fleet(stack, devices, [(), (0,)], "--no-reviewer")
        for kind in ("question", "change"):
            delays_s = []
            for number in range(args.samples):
                earlier = len(devices.read_mark("starts"))
                added_s = time.time()
                space.task.add(f"{kind}-{number}", answer=kind == "question")
                wait_until(lambda count=earlier: len(devices.read_mark("starts")) > count)  # type: ignore[misc]
                delays_s.append(float(devices.read_mark("starts")[earlier]) - added_s)
                time.sleep(PAUSE_S)
            yield (
                f"From adding a {kind} to its agent's start on another device",
                _format_times(delays_s),
            )


def _time_steps(devices: BenchDevices, agents: list[tuple[int, ...]], samples: int) -> list[float]:
    durations_s = []
    with ExitStack() as stack, waggle.open(devices.clones[0]) as space:
        _start_fleet(stack, devices, agents, "--reviewer", "sh judge.sh")
        for number in range(samples):
            added_s = time.monotonic()
            task = space.task.add(f"step-{number}", answer=True, attempts=3)
            wait_until(partial(_is_done, space, task.task.id))
            durations_s.append(time.monotonic() - added_s)
            time.sleep(PAUSE_S)
    return durations_s


def _is_done(space: waggle.Space, task: str) -> bool:
    with space.stored() as stored:
        return read_task_states(stored.refresh_view(), [task])[task] == "done"


def _measure_step(root: Path, args: Namespace) -> Rows:
    alone = BenchDevices(root=root / "1", count=1, has_remote=False)
    alone_s = _time_steps(alone, [(0, 1, 2)], args.samples)
    spread = BenchDevices(root=root / "3", count=3)
    spread_s = _time_steps(spread, [(0,), (1,), (2,)], args.samples)
    yield "Three answers and a vote on one device without a remote", _format_times(alone_s)
    yield "The same on three devices", _format_times(spread_s)
    yield "Three devices against one", f"{median(spread_s) / median(alone_s):.2f}"
    runs = len(spread.read_mark("starts")) / args.samples
    yield "Agents started for such a step on three devices", f"{runs:.1f}"


def _measure_programs(root: Path, _args: Namespace) -> Rows:
    devices = BenchDevices(root=root, count=1)
    devices.count_git_programs()

    def count_programs(questions: int) -> int:
        for _ in range(questions):
            devices.run(devices.clones[0], PROGRAM, "task", "add", "--answer", f"At {time.time()}?")
        before = len(devices.read_mark("git"))
        devices.run(devices.clones[0], PROGRAM, *build_work_arguments(0))
        return len(devices.read_mark("git")) - before

    count_programs(2)  # the first run also sets things up
    one = count_programs(1)
    yield "Git programs for one more question", f"{(count_programs(6) - one) / 5:.0f}"


def _measure_history(root: Path, args: Namespace) -> Rows:
    script = Path(__file__).with_name("aging.py")
    stores: list[BenchDevices] = []
    for finished in (1, args.history):
        devices = BenchDevices(root=root / str(len(stores)), count=1, has_remote=False)
        devices.run(devices.clones[0], sys.executable, str(script), str(finished))
        stores.append(devices)
    costs: dict[str, tuple[list[float], list[float]]] = {"work": ([], []), "status": ([], [])}
    for number in range(5):
        for index, devices in enumerate(stores):
            devices.run(devices.clones[0], PROGRAM, "task", "add", "--answer", f"And {number}?")
            costs["work"][index].append(devices.measure_cpu_s(*build_work_arguments(0)))
            costs["status"][index].append(devices.measure_cpu_s("status"))
    for name, label in (("status", "`status`"), ("work", "one more question")):
        first_s, later_s = map(median, costs[name])
        result = f"{later_s / first_s:.2f} ({later_s:.2f} s)"
        yield f"CPU of {label} after {args.history:,} questions, against the first day", result


def _measure_backlog(root: Path, args: Namespace) -> Rows:
    with serve_model() as agent:
        for kind in [args.kind] if args.kind else BACKLOG_KINDS:
            few, many = _time_answers(agent, root / kind, kind, args.backlog)
            label = f"with {args.backlog:,} {kind} questions waiting, against {FEW_WAITING}"
            whole = f"{many[SHORT_RUN] / few[SHORT_RUN]:.2f} ({many[SHORT_RUN]:.2f} s)"
            yield f"CPU of a worker for {SHORT_RUN} answers {label}", whole
            few_s, many_s = _compute_marginal_s(few), _compute_marginal_s(many)
            yield f"CPU of one more answer {label}", f"{many_s / few_s:.2f} ({many_s:.2f} s)"


def _time_answers(agent: str, root: Path, kind: str, waiting: int) -> list[dict[int, float]]:
    """Return the median CPU time of a worker by its answers, with few and with `waiting` others."""
    add = sys.executable, str(Path(__file__).with_name("backlog.py"))
    stores = []
    for index, count in enumerate((FEW_WAITING, waiting)):
        devices = BenchDevices(root=root / str(index), count=1, has_remote=False)
        devices.run(devices.clones[0], *add, kind, str(count))
        stores.append(devices)
    costs: list[dict[int, list[float]]] = [{SHORT_RUN: [], LONG_RUN: []} for _ in stores]
    for answers in (SHORT_RUN, LONG_RUN) * BACKLOG_ROUNDS:
        for devices, own_costs in zip(stores, costs, strict=True):
            devices.run(devices.clones[0], *add, "urgent", str(answers))
            options = f"--agent={agent}", "--jobs=8", f"--max-tasks={answers}"
            own_costs[answers].append(devices.measure_cpu_s("work", *options))
    return [{answers: median(times) for answers, times in item.items()} for item in costs]


def _compute_marginal_s(cpu_s: dict[int, float]) -> float:
    return (cpu_s[LONG_RUN] - cpu_s[SHORT_RUN]) / (LONG_RUN - SHORT_RUN)


def _measure_idle(root: Path, args: Namespace) -> Rows:
    devices = BenchDevices(root=root, count=1)
    clone = devices.clones[0]
    devices.run(clone, PROGRAM, "task", "add", "--answer", "Is anyone there?")
    with (
        devices.keep_running(clone, "up") as daemon,
        devices.keep_running(clone, *build_work_arguments(0), *STAY) as worker,
    ):
        time.sleep(3 * SETTLE_S)
        before_s = read_cpu_s(worker), read_cpu_s(daemon)
        requests = len(devices.read_mark("requests"))
        time.sleep(args.idle)
        worker_s, daemon_s = read_cpu_s(worker) - before_s[0], read_cpu_s(daemon) - before_s[1]
        requests = len(devices.read_mark("requests")) - requests
    minutes = args.idle / 60
    yield "CPU of an idle worker with `up`, in a minute", f"{worker_s / minutes:.2f} s"
    yield "The same with its daemon's", f"{(worker_s + daemon_s) / minutes:.2f} s"
    yield "Their requests to the remote in that minute", f"{requests / minutes:.0f}"


def _measure_waiting(root: Path, args: Namespace) -> Rows:
    script = sys.executable, str(Path(__file__).with_name("waiting.py"))
    empty, crowded = (BenchDevices(root=root / name, count=1, is_hosted=False) for name in "ec")
    alone = BenchDevices(root=root / "a", count=1, has_remote=False)
    output = alone.run(alone.clones[0], *script, "beside", str(args.waiting))
    alone_s, beside_s = map(float, output.split())
    label = f"CPU of a step beside {args.waiting} questions for a person, against one alone"
    yield label, f"{beside_s / alone_s:.2f} ({beside_s * 1000:.1f} ms)"

    stranger = crowded.root / "stranger"
    crowded.run(crowded.root, "git", "clone", "-q", "hub.git", stranger.name)
    crowded.run(stranger, PROGRAM, "init", "--remote", "origin")
    crowded.run(stranger, *script, "untrusted", str(args.backlog))
    crowded.run(stranger, PROGRAM, "sync")
    with ExitStack() as stack:
        arguments = (*build_work_arguments(0), *STAY)
        workers = [
            stack.enter_context(devices.keep_running(devices.clones[0], *arguments))
            for devices in (empty, crowded)
        ]
        time.sleep(3 * SETTLE_S)
        before_s = list(map(read_cpu_s, workers))
        time.sleep(args.idle)
        empty_s, crowded_s = map(operator.sub, map(read_cpu_s, workers), before_s, strict=True)
    label = f"CPU of an idle worker with {args.backlog:,} steps of an untrusted device"
    result = f"{crowded_s / empty_s:.2f} ({crowded_s / args.idle * 60:.2f} s a minute)"
    yield f"{label}, against an empty log", result


MODES: dict[str, Callable[[Path, Namespace], Rows]] = {
    "reaction": _measure_reaction,
    "step": _measure_step,
    "programs": _measure_programs,
    "history": _measure_history,
    "backlog": _measure_backlog,
    "idle": _measure_idle,
    "waiting": _measure_waiting,
}


def main() -> None:
    """Print each figure. Update the page if the default sizes were used."""
    parser = argparse.ArgumentParser(prog="python -m bench workers", description=__doc__)
    parser.add_argument("mode", nargs="?", choices=MODES, help="default: all of them")
    parser.add_argument("--kind", choices=BACKLOG_KINDS, help="for `backlog`; default: all of them")
    sizes = {"samples": 9, "history": 1500, "backlog": 1000, "idle": 60, "waiting": 300}
    for name, size in sizes.items():
        parser.add_argument(f"--{name}", type=int, default=size, help=f"default: {size}")
    args = parser.parse_args()
    is_standard = sizes.items() <= vars(args).items()
    print(f"load before the run: {os.getloadavg()[0]:.2f}\n\n{HEADER}", flush=True)
    for mode in [args.mode] if args.mode else MODES:
        # The name is short, because the path of a socket has at most 107 bytes.
        with tempfile.TemporaryDirectory(prefix="wg") as directory:
            for label, result in MODES[mode](Path(directory), args):
                row = f"| {label} | {result} |"
                print(row, flush=True)
                if is_standard:
                    write_results_rows(get_page("workers"), f"{HEADER}\n{row}")


if __name__ == "__main__":
    main()
