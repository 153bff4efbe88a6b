"""Many writers to one remote: a ref per writer, as in waggle, compared with one shared ref."""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path
from time import perf_counter

from bench.speed import clones, fixtures
from bench.speed.child import read_child_line, release_writer
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row
from bench.speed.timing import Samples, report_progress

PAUSE_MS = 20
"""The maximum backoff after the first rejection. It doubles with each further one."""
PAUSE_MS_MAX = 2000


@dataclass(frozen=True, slots=True, kw_only=True)
class WriterResults:
    """The combined results of all writers."""

    latencies: Samples
    """Seconds from each append until the remote had the entry, or until the writer gave up."""
    pushed: int
    """The number of entries that reached the remote."""
    refused: int
    seconds: float
    """The time from the first start to the last end."""

    @property
    def rate(self) -> Samples:
        """The number of entries that reached the remote per second."""
        return Samples((self.pushed / self.seconds,), "entries/s")

    @property
    def refusals(self) -> Samples:
        """The number of pushes that the remote rejected."""
        return Samples((float(self.refused),), "pushes")


def measure(sizes: Sizes, work_dir: Path) -> tuple[Row, ...]:
    """Measure with increasing numbers of writers."""
    return tuple(
        row for number in sizes.sync_writers for row in _compare_strategies(sizes, work_dir, number)
    )


def _compare_strategies(sizes: Sizes, work_dir: Path, number: int) -> tuple[Row, ...]:
    entries_each = sizes.writer_syncs
    report_progress(f"{number} writers to one remote")
    own = _run_writers(work_dir, f"own-{number}", number, entries_each)
    rows = []
    label = f"{number} writer{'s' if number > 1 else ''}, {entries_each} entries each"
    for strategy, pause in (("retrying immediately", 0), ("retrying with backoff", PAUSE_MS)):
        arguments = map(str, (sizes.writer_limit_s, pause, PAUSE_MS_MAX))
        shared = _run_writers(
            work_dir, f"shared-{number}-{pause}", number, entries_each, *arguments
        )
        baseline_label = f"one shared ref, {strategy}"
        if remaining := number * entries_each - shared.pushed:
            baseline_label += f" (gave up with {remaining} of {number * entries_each} entries left)"
        goals = () if pause else (Goal(limit=0, of="figure"),)
        rows += [
            Row(label=f"{label}: rejected pushes", measured=own.refusals, baseline=shared.refusals,
                baseline_label=baseline_label, goals=goals),
            Row(label=f"{label}: total throughput", measured=own.rate, baseline=shared.rate,
                baseline_label=baseline_label),
            Row(label=f"{label}: from append to remote, median", measured=own.latencies,
                baseline=shared.latencies, baseline_label=baseline_label),
            Row(label=f"{label}: the same, 99th percentile", measured=own.latencies.p99,
                baseline=shared.latencies.p99, baseline_label=baseline_label),
        ]  # fmt: skip
    return tuple(rows)


def _run_writers(
    work_dir: Path, name: str, number: int, entries_each: int, *shared: str
) -> WriterResults:
    """Run writers concurrently, each in its own repository, until all have finished."""
    hub = clones.create_bare_remote(work_dir, f"{name}.git")
    commands = []
    for n in range(number):
        directory = work_dir / f"{name}-{n}"
        if shared:
            directory.mkdir()
            fixtures.run_git(directory, "init", "--quiet")
        else:
            fixtures.create_repository(directory)
        role = "shared" if shared else "own"
        commands.append(("peers", role, str(directory), hub.location, str(entries_each), *shared))
    if shared:
        _create_shared_ref(work_dir / f"{name}-0", hub.location)
    with clones.run_peers(*commands) as processes:
        for process in processes:
            read_child_line(process)  # Wait until it is ready.
        started_at = perf_counter()
        for process in processes:
            release_writer(process)
        reports = [json.loads(read_child_line(process)) for process in processes]
        seconds = perf_counter() - started_at
    latencies = [latency for report in reports for latency in report["took"]]
    unfinished = [report["left"] for report in reports if report["left"]]
    on_remote = fixtures.run_git(Path(hub.location), "rev-list", "--count", "--all")
    assert int(on_remote) == len(latencies) + bool(shared), (
        "the remote has an unexpected number of commits"
    )
    assert unfinished or len(latencies) == number * entries_each
    return WriterResults(
        latencies=Samples((*latencies, *unfinished)),
        pushed=len(latencies),
        refused=sum(report["refused"] for report in reports),
        seconds=seconds,
    )


def _create_shared_ref(directory: Path, hub: str) -> None:
    """Create the shared ref, so that every writer has a parent commit."""
    fixtures.run_git(directory, "commit", "--quiet", "--allow-empty", "--message", "begin")
    fixtures.run_git(directory, "push", "--quiet", hub, "HEAD:refs/heads/log")
