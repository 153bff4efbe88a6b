"""Validate the model by processing the same queue with real `waggle work`.

Each real device has its own clone and worker, and scripted agents do what the model drew: they are
wrong as often and take as long, divided by `SPEED`. Backoff after a failure is shortened by the
same factor. waggle's own overhead is not, so the model receives it as `lag_s`.
"""

from __future__ import annotations

import json
import math
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from statistics import mean, median, stdev

from msgspec import Struct, structs

from bench.coordination.attempts import Attempt, AttemptPool
from bench.coordination.devices import Devices
from bench.coordination.simulation import RandomInputs, Setting, Simulation, draw_inputs
from bench.coordination.view import Checks
from bench.speed.timing import report_progress

SPEED = 60.0
SETTING = Setting(checks=Checks(voters=0), devices=3, chains=24, steps=3, hours=4.0)
"""Tests only: `waggle work` accepts what passes, and people vote afterwards."""
CUTS = (0.0, 0.2)
SEEDS = (0, 0, 1, 1)
"""Each queue is processed twice, because the assignment of tasks to devices is random."""
SIMULATIONS_PER_QUEUE = 40
"""The number of simulations of each queue, because agents choose their tasks at random."""

TEST = """import glob
words = {path: open(path).read().split()[0] for path in glob.glob("*.md")}
assert "wrong" not in words.values(), words
"""
AGENT = """import json, os, sys, time
folder, device, speed = sys.argv[1:]
name = os.environ["WAGGLE_PROMPT"].split()[1]
tries, number = json.load(open(f"{folder}/{name}.json")), 0
while True:
    try:
        note = os.open(f"{folder}/{name}.{number}", os.O_CREAT | os.O_EXCL | os.O_WRONLY)
        break
    except FileExistsError:
        number += 1
word, seconds = tries[number % len(tries)]
began = time.time()
time.sleep(seconds / float(speed))
open(f"{name}.md", "w").write(f"{word} {number}\\n")
os.write(note, json.dumps([int(device), began, time.time()]).encode())
"""
WORKER = """import sys
from waggle.workqueue.scheduling import joining, retries
speed = float(sys.argv.pop(1))
retries.RETRY_DELAYS_MS = tuple(int(delay / speed) for delay in retries.RETRY_DELAYS_MS)
joining.JOIN_DELAY_MS = int(joining.JOIN_DELAY_MS / speed)
from waggle.__main__ import main
main()
"""


class Agreement(Struct, frozen=True, kw_only=True):
    """What real workers achieved in one run, with the model's mean and standard deviation."""

    seed: int
    cut: float
    lag_s: float
    """The delay between two attempts of a device, in model time."""
    right: int
    wrong: int
    attempts: int
    model: tuple[float, float, float]
    """The model's correct candidates, wrong candidates and attempts."""
    spread: tuple[float, float, float]
    """Their standard deviations over the orders in which agents may choose tasks."""


class Total(Struct, frozen=True, kw_only=True):
    """The sums over several runs."""

    cut: float
    nights: int
    real: tuple[float, float, float]
    """Correct candidates, wrong candidates and attempts."""
    model: tuple[float, float, float]
    half: tuple[float, float, float]
    """The half-width of the interval that contains 95 % of the model's runs."""

    def compute_deviation(self, index: int) -> float:
        """Return a real figure's distance from the model's. Beyond 1 or -1 they disagree."""
        return (self.real[index] - self.model[index]) / self.half[index]


def sum_by_offline_share(agreements: Sequence[Agreement]) -> list[Total]:
    """Add up the runs that have the same offline share."""
    totals = []
    for cut in sorted({item.cut for item in agreements}):
        nights = [item for item in agreements if item.cut == cut]
        real = [(item.right, item.wrong, item.attempts) for item in nights]
        spreads = zip(*(item.spread for item in nights), strict=True)
        totals.append(
            Total(
                cut=cut,
                nights=len(nights),
                real=_round_triple(map(sum, zip(*real, strict=True))),
                model=_round_triple(map(sum, zip(*(item.model for item in nights), strict=True))),
                half=_round_triple(1.96 * math.hypot(*column) for column in spreads),
            )
        )
    return totals


class Fleet(Devices):
    """Devices that sometimes lose their remote, and one that only reads."""

    test = TEST
    agent = AGENT

    def get_remote_path(self, device: int) -> Path:
        link = self.directory / f"way-{device}"
        if not link.is_symlink():
            link.symlink_to(self.directory / "hub.git")
        return link

    def set_offline(self, device: int, *, off: bool) -> None:
        """Disconnect a device from its remote, or reconnect it."""
        if off:
            self.get_remote_path(device).unlink()
        else:
            self.get_remote_path(device)

    def start_worker(self, device: int, attempts_dir: Path) -> subprocess.Popen[bytes]:
        """Start a device's worker."""
        clone = self.clones[device]
        agent = (
            sys.executable,
            "-S",
            str(self.directory / "agent.py"),
            str(attempts_dir),
            str(device),
        )
        argv = [sys.executable, "-c", WORKER, str(SPEED), "work", "--until", "empty"]
        argv += ["--agent", shlex.join([*agent, str(SPEED)]), "--writable", str(attempts_dir)]
        with (self.directory / f"worker-{device}.txt").open("wb") as log:
            return subprocess.Popen(
                [*argv, "--test", f"{sys.executable} -S test.py"], cwd=clone,
                env=self.environ(clone), start_new_session=True, stdout=log, stderr=log,
            )  # fmt: skip


def _list_task_names(setting: Setting) -> list[list[str]]:
    return [
        [f"c{chain}s{step}" for step in range(setting.steps)] for chain in range(setting.chains)
    ]


def _label_attempt(attempt: Attempt, checks: Checks) -> str:
    return "right" if attempt.right else "missed" if attempt.test < checks.missed else "wrong"


def _write_attempts(
    attempts_dir: Path, names: Sequence[Sequence[str]], inputs: RandomInputs, checks: Checks
) -> None:
    attempts_dir.mkdir()
    for name, attempts in zip(
        (item for chain in names for item in chain), inputs.attempts, strict=True
    ):
        tries = [(_label_attempt(item, checks), item.seconds) for item in attempts]
        (attempts_dir / f"{name}.json").write_text(json.dumps(tries))


def _iterate_connectivity_changes(simulation: Simulation) -> Iterator[tuple[float, int, bool]]:
    """Yield the times at which devices go offline and come back, in order."""
    yield from sorted(
        (at, device, number % 2 == 0)
        for device, spans in enumerate(simulation.online)
        for number, at in enumerate(spans)
        if at < simulation.end
    )


def _measure_lag(attempts_dir: Path) -> float:
    """Return the median delay between two attempts of a device, in model seconds."""
    texts = [item.read_text() for item in attempts_dir.glob("*.[0-9]*")]
    notes = sorted(
        json.loads(text) for text in texts if text
    )  # an empty file: the attempt was stopped
    between = [
        following[1] - item[2] for item, following in pairwise(notes) if item[0] == following[0]
    ]
    return float(median(between)) * SPEED


def _count_results(files: Mapping[str, str], names: Sequence[Sequence[str]]) -> tuple[int, int]:
    """Count correct and wrong candidates on the branch. One based on a wrong one is wrong."""
    right = wrong = 0
    for chain in names:
        sound = True
        for name in chain:
            if name in files:
                sound = sound and files[name] == "right"
                right, wrong = right + sound, wrong + (not sound)
    return right, wrong


def run_real_workers(directory: Path, pool: AttemptPool, seed: int, cut: float) -> Agreement:
    """Process the same queue with real workers and with the model."""
    setting = structs.replace(SETTING, cut=cut)
    inputs, names = (
        draw_inputs(seed, pool, setting.chains * setting.steps, setting.devices),
        _list_task_names(setting),
    )
    fleet = Fleet(directory, setting.devices + 1)
    reader, attempts_dir = fleet.clones[-1], directory / "luck"
    _write_attempts(attempts_dir, names, inputs, setting.checks)
    for chain in names:
        before = list[str]()
        for name in chain:
            before = fleet.add([name], *before)
    for clone in fleet.clones:
        fleet.waggle(clone, "sync")
    report_progress(f"seed {seed}, offline {cut:.0%}: {len(inputs.attempts)} tasks added")
    began = time.monotonic()
    workers = [fleet.start_worker(device, attempts_dir) for device in range(setting.devices)]
    for at, device, off in _iterate_connectivity_changes(Simulation(setting, inputs)):
        time.sleep(max(0.0, began + at / SPEED - time.monotonic()))
        fleet.set_offline(device, off=off)
    time.sleep(max(0.0, began + setting.hours * 3600 / SPEED - time.monotonic()))
    for worker in workers:
        process_group = os.getpgid(worker.pid) if worker.poll() is None else 0
        if process_group:
            os.killpg(process_group, signal.SIGKILL)
        worker.wait()
    right, wrong = _count_results(_read_branch(fleet, reader), names)
    attempts = len(list(attempts_dir.glob("*.[0-9]*")))
    lag = _measure_lag(attempts_dir)
    agreement = compare_with_model(seed, pool, cut, lag, (right, wrong, attempts))
    report_progress(f"{agreement}")
    return agreement


def compare_with_model(
    seed: int, pool: AttemptPool, cut: float, lag_s: float, real: tuple[int, int, int]
) -> Agreement:
    """Simulate a queue that real workers have processed, and return both results."""
    setting = structs.replace(SETTING, cut=cut, lag_s=lag_s)
    inputs = draw_inputs(seed, pool, setting.chains * setting.steps, setting.devices)
    outcomes = [
        Simulation(setting, structs.replace(inputs, order=order)).run()
        for order in range(SIMULATIONS_PER_QUEUE)
    ]
    columns = list(
        zip(*((item.right, item.wrong, item.attempts) for item in outcomes), strict=True)
    )
    return Agreement(
        seed=seed, cut=cut, lag_s=round(lag_s), right=real[0], wrong=real[1], attempts=real[2],
        model=_round_triple(map(mean, columns)), spread=_round_triple(map(stdev, columns)),
    )  # fmt: skip


def _round_triple(values: Iterable[float]) -> tuple[float, float, float]:
    first, second, third = (round(value, 1) for value in values)
    return first, second, third


def _read_branch(fleet: Fleet, reader: Path) -> dict[str, str]:
    """Read the files on the integration branch from a device that took no part."""
    fleet.waggle(reader, "sync")
    fleet.waggle(reader, "next")
    listed = subprocess.run(
        ["git", "grep", "-e", ".", "waggle/next", "--", "*.md"],
        cwd=reader, env=fleet.environ(reader), capture_output=True, text=True, check=True,
    )  # fmt: skip
    rows = (row.removeprefix("waggle/next:").split(":") for row in listed.stdout.splitlines())
    return {name.removesuffix(".md"): text.split()[0] for name, text in rows}
