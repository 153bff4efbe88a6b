"""Sync daemon benchmarks: the cost of an idle one, and a flood of entries to many receivers."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from time import perf_counter

from bench.speed import clones, fixtures
from bench.speed.child import read_child_line
from bench.speed.commands import WAGGLE
from bench.speed.sizes import Sizes
from bench.speed.table import Row
from bench.speed.timing import Samples, make_timer, report_progress
from waggle.space import Draft
from waggle.state.tasks import TaskAdd

_PROC = Path("/proc")
_SHUTDOWN_TIMEOUT_S = 30.0


def measure(sizes: Sizes, work_dir: Path) -> tuple[Row, ...]:
    """Measure an idle daemon and the floods."""
    floods = [
        row
        for number, size in sizes.floods
        for row in _measure_flood(sizes, work_dir, number, size)
    ]
    return (*_measure_idle(sizes, work_dir), *floods)


# --- idle -----------------------------------------------------------------------------------


def _measure_idle(sizes: Sizes, work_dir: Path) -> tuple[Row, ...]:
    """Measure an idle sync daemon that has one peer and syncs with a remote."""
    if not (_PROC / "self" / "stat").exists():
        report_progress("skipping the idle sync daemon: this system has no /proc")
        return ()
    report_progress("an idle sync daemon")
    hub = clones.create_bare_remote(work_dir, "idle.git")
    directories = clones.create_clones(work_dir, "idle", "idle-too")
    with (
        clones.shared_discovery_dir(),
        _run_daemon(directories[0], hub.location) as daemon_pid,
        _run_daemon(directories[1], hub.location),
        clones.open_bare_session() as (_, process),
    ):
        pids = (daemon_pid, process.pid)
        loads = [_measure_cpu_load(pids, sizes.idle_s) for _ in range(sizes.idles)]
        measured, reference = (Samples(column, "%") for column in zip(*loads, strict=True))
        memory, bare = (Samples((_read_resident_mib(pid),), "MiB") for pid in pids)
    against = "a Python process with a plain Zenoh session"
    return (
        Row(
            label=(
                "an idle `waggle up` with one peer and a remote: share of one core, including git"
            ),
            measured=measured,
            baseline=reference,
            baseline_label=against,
        ),
        Row(
            label="the same: memory (resident set)",
            measured=memory,
            baseline=bare,
            baseline_label=against,
        ),
    )


@contextmanager
def _run_daemon(directory: Path, remote: str) -> Iterator[int]:
    """Run `waggle up` as a user would, and yield its process id."""
    with subprocess.Popen(
        (WAGGLE, "up", remote), cwd=directory, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            assert process.stdout is not None
            assert " open " in process.stdout.readline(), "the sync daemon did not start"
            yield process.pid
            process.send_signal(signal.SIGTERM)
            assert process.wait(_SHUTDOWN_TIMEOUT_S) == 0, (
                "the sync daemon did not exit successfully"
            )
        finally:
            process.kill()


def _measure_cpu_load(pids: Sequence[int], seconds: float) -> tuple[float, ...]:
    """Return the percentage of a core that each process and its children use over `seconds`."""
    before = [_read_cpu_seconds(pid) for pid in pids]
    elapsed = make_timer(lambda: time.sleep(seconds))()
    return tuple(
        100 * (_read_cpu_seconds(pid) - cpu_before) / elapsed
        for pid, cpu_before in zip(pids, before, strict=True)
    )


def _read_cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process and of the children that it has waited for."""
    # See proc(5): the name in parentheses may contain anything, and fields 14 to 17 are utime,
    # stime, cutime and cstime in clock ticks.
    fields = (_PROC / str(pid) / "stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def _read_resident_mib(pid: int) -> float:
    """Return a process's resident memory in MiB."""
    rows = (_PROC / str(pid) / "status").read_text().splitlines()
    (kib,) = (int(row.split()[1]) for row in rows if row.startswith("VmRSS:"))
    return kib / 1024


# --- a flood --------------------------------------------------------------------------------


def _measure_flood(sizes: Sizes, work_dir: Path, number: int, size: int) -> tuple[Row, ...]:
    """Append at full speed while many daemons listen, until the last has every entry."""
    report_progress(f"{number:,} entries in batches of {size}, to {sizes.receivers} receivers")
    names = [f"flood-{size}-{n}" for n in range(sizes.receivers + 2)]
    sender, alone, *receivers = clones.create_clones(work_dir, *names)
    alone_s = _time_appends(alone, number, size)
    marks = [(sender, clones.NEVER), *((directory, number) for directory in receivers)]
    commands = [
        ("peers", "node", str(directory), str(sizes.receivers), str(mark), "1")
        for directory, mark in marks
    ]
    with clones.shared_discovery_dir(), clones.run_peers(*commands) as processes:
        for process in processes:
            read_child_line(process)  # All daemons have discovered each other.
        started_at = perf_counter()
        append_s = _time_appends(sender, number, size)
        arrival_times = [float(read_child_line(process)) for process in processes[1:]]
    heads = {_read_sender_head(directory, sender) for directory in (sender, *receivers)}
    ((seq, _),) = heads  # All clones must have the same head.
    assert seq == number, "an entry is missing"
    label = (
        f"{number:,} entries in batches of {size}, with {sizes.receivers} sync daemons listening"
    )
    against = "the same without any sync daemon"
    base = Samples((alone_s,)).to_rate(number)
    return (
        Row(
            label=f"{label}: appended",
            measured=Samples((append_s,)).to_rate(number),
            baseline=base,
            baseline_label=against,
        ),
        Row(
            label=f"{label}: in all of their views, with none lost",
            measured=Samples((max(arrival_times) - started_at,)).to_rate(number),
            baseline=base,
            baseline_label=against,
        ),
    )


def _time_appends(directory: Path, number: int, size: int) -> float:
    """Append `number` entries in batches of `size`, and return the seconds taken."""
    with fixtures.open_space(directory) as space:

        def append_batches() -> None:
            for first in range(0, number, size):
                numbers = range(first, min(first + size, number))
                drafts = [Draft(body=TaskAdd(title=f"task {n} {'x' * 100}")) for n in numbers]
                space.append_all(drafts, fixtures.ANN)

        return make_timer(append_batches)()


def _read_sender_head(directory: Path, sender: Path) -> tuple[int, str]:
    """Return the seq and running hash of the sender's log in a clone's view."""
    with fixtures.open_space(sender) as space:
        replica = space.replica
    with fixtures.open_space(directory) as space:
        space.refresh_view()
        head = space.view.get_accepted_heads()[replica]
    return head.seq, head.id
