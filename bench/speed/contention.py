"""Contention benchmarks: effects through one ledger, task claims, and coordinator failover.

    python -m bench.speed.contention

runs only these and prints the result.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Barrier

import waggle
from bench.effects.effects import create_device, git, open_space
from bench.effects.servers import has_etcd, run_etcd
from bench.speed import fixtures
from bench.speed.child import ROOT
from bench.speed.once_effects import make_effect_timer
from bench.speed.sizes import FULL, Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, report_progress

CONTENDERS_MAX = 16
BACKUP_S = 1
"""How long a backup waits for the primary coordinator to handle a request."""
_SETTING = (
    "All devices run their own effects concurrently, one after another, in one process. Every "
    "write replaces the whole ledger, so with git the devices conflict, and a push that loses is "
    "retried. For claims, two devices take the same task at the same moment and sync afterwards. "
    "For failover, two devices can run a requested effect, and the primary is killed before the "
    "request is made."
)


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure each available ledger backend."""
    report_progress("contention")
    work_dir = directory / "contending"
    work_dir.mkdir()
    hub = work_dir / "hub.git"
    git(work_dir, "init", "--quiet", "--bare", str(hub))
    numbers = [number for number in sizes.sync_writers if number <= CONTENDERS_MAX]
    rows = _measure_contended_effects("a git remote", work_dir / "git", hub, "", numbers, sizes)
    if has_etcd():
        with run_etcd(work_dir) as address:
            rows += _measure_contended_effects(
                "etcd", work_dir / "on-etcd", hub, address, numbers, sizes
            )
    rows += [_measure_double_claims(sizes, work_dir, hub), _measure_failover(sizes, work_dir, hub)]
    return Section(title="Contention", setting=_SETTING, rows=tuple(rows))


def _measure_contended_effects(
    backend: str, directory: Path, hub: Path, address: str, numbers: Sequence[int], sizes: Sizes
) -> list[Row]:
    devices = [create_device(directory / str(n), hub, address) for n in range(max(numbers))]
    effects_each = max(1, sizes.effects // 8)
    samples = {
        number: _run_effects_concurrently(devices[:number], effects_each) for number in numbers
    }
    return [
        Row(
            label=f"an effect through {backend}, {number} devices concurrently"
            if number > 1
            else f"an effect through {backend}, one device",
            measured=times,
            baseline=samples[numbers[0]] if number != numbers[0] else None,
            baseline_label=f"{numbers[0]} devices concurrently" if numbers[0] > 1 else "alone",
        )
        for number, times in samples.items()
    ]


def _run_effects_concurrently(devices: Sequence[Path], effects_each: int) -> Samples:
    """Run `effects_each` effects on every device, and return their durations."""
    start = Barrier(len(devices))

    def run_effects(device: Path) -> list[float]:
        with open_space(device) as space:
            time_effect = make_effect_timer(space, f"{len(devices)}-{device.name}")
            start.wait()
            return [time_effect() for _ in range(effects_each)]

    with ThreadPoolExecutor(len(devices)) as pool:
        return Samples(
            tuple(value for values in pool.map(run_effects, devices) for value in values)
        )


def _measure_double_claims(sizes: Sizes, directory: Path, hub: Path) -> Row:
    """Count tasks that two devices claim at the same moment, with and without a ledger."""
    devices = [create_device(directory / f"worker-{n}", hub) for n in range(2)]
    count = max(1, sizes.effects // 2)

    def count_double_claims(*, exclusive: bool) -> Samples:
        with waggle.open(str(devices[0])) as space:
            tasks = [space.task.add(f"task {n}").task.id for n in range(count)]
            space.sync()
        start = Barrier(len(devices))

        def claim_tasks(device: Path) -> list[bool]:
            with waggle.open(str(device)) as space:
                space.sync()
                start.wait()
                taken = []
                for task in tasks:
                    start.wait()
                    taken.append(space.task.take(task, exclusive=exclusive).claimed)
                return taken

        with ThreadPoolExecutor(len(devices)) as pool:
            pairs = zip(*pool.map(claim_tasks, devices), strict=True)
            return Samples((float(sum(map(all, pairs))),), "tasks")

    without_ledger = count_double_claims(exclusive=False)
    return Row(
        label=f"tasks claimed by both devices with `--exclusive`, out of {count}",
        measured=count_double_claims(exclusive=True),
        baseline=without_ledger,
        baseline_label="without a ledger",
        goals=(Goal(limit=0, of="figure"),),
    )


@contextmanager
def _run_coordinator(device: Path, after: int) -> Iterator[subprocess.Popen[bytes]]:
    """Run a device that handles effect requests, and yield once it is ready."""
    command = '["sh", "-c", "echo >> $0", "{file}"]'
    settings = f"[note]\nrun = {command}\nfile = '.*'\napprove = false\nafter = {after}\n"
    (device / ".git" / "waggle" / "effects.toml").write_text(settings)
    argv = [sys.executable, "-m", "waggle", "up"]
    with subprocess.Popen(argv, cwd=device, stdout=subprocess.PIPE) as running:
        assert running.stdout is not None
        while b"accepting requests" not in (row := running.stdout.readline()):
            assert row, "it exited"
        try:
            yield running
        finally:
            running.kill()


def _measure_failover(sizes: Sizes, directory: Path, hub: Path) -> Row:
    """Time a request that the backup handles because the primary coordinator is dead."""
    main, backup = (create_device(directory / name, hub) for name in ("main", "backup"))
    times = []
    with ExitStack() as stack:
        first = stack.enter_context(_run_coordinator(main, 0))
        stack.enter_context(_run_coordinator(backup, BACKUP_S))
        first.kill()
        first.wait()
        for number in range(max(1, sizes.effects // 8)):
            marker = directory / f"done-{number}"
            with waggle.open(str(backup)) as space:
                space.ask("note", [f"file={marker}"], key=f"note-{number}")
            started_at = time.perf_counter()
            while not marker.exists():
                time.sleep(0.005)
            times.append(time.perf_counter() - started_at)
    return Row(
        label="a request handled by the backup after the primary was killed",
        measured=Samples(tuple(times)),
        baseline=Samples((float(BACKUP_S),)),
        baseline_label="the backup's configured delay",
    )


if __name__ == "__main__":
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-", dir=ROOT / "build") as name:
        fixtures.isolate_environment(Path(name))
        print("\n".join(measure(FULL, Path(name)).format_markdown()))
