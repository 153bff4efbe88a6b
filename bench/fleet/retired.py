"""Measure what thousands of retired workers cost the devices that are still active."""

from __future__ import annotations

import os
import resource
import statistics
import subprocess
import sys
import time
from pathlib import Path

import psutil

from bench.fleet.retired_logs import TEST_COMMAND, write_retired_workers
from bench.speed import fixtures
from bench.speed.timing import report_progress
from waggle.core.log.format.invitations import decode_secret
from waggle.core.log.space import Draft
from waggle.core.state.task_entries import TaskAdd

FEW, MANY, MANY_QUICK = 50, 5000, 300
REPETITIONS = 3
_WAGGLE = (sys.executable, "-m", "waggle")


def _run_waggle(directory: Path, *args: str) -> str:
    return subprocess.run(
        [*_WAGGLE, *args], cwd=directory, capture_output=True, check=True, text=True
    ).stdout


def _get_children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _measure_cpu_s(directory: Path, *args: str) -> float:
    before_s = _get_children_cpu_s()
    _run_waggle(directory, *args)
    return _get_children_cpu_s() - before_s


def create_fleet(directory: Path, workers: int) -> str:
    """Create `hub.git` with archived workers and the operator's clone `lead`. Return the secret."""
    directory.mkdir()
    hub, lead = directory / "hub.git", directory / "lead"
    fixtures.run_git(directory, "init", "-q", "--bare", "-b", "main", str(hub))
    fixtures.run_git(directory, "clone", "-q", f"file://{hub}", str(lead))
    fixtures.run_git(lead, "commit", "-q", "--allow-empty", "-m", "start")
    fixtures.run_git(lead, "push", "-q", "origin", "HEAD:main")
    _run_waggle(lead, "init")
    secret = _run_waggle(lead, "members", "invite", "--pool", "bench").strip()
    with fixtures.open_space(lead) as space:
        drafts = [Draft(body=TaskAdd(title=f"task {number}")) for number in range(workers)]
        tasks = [written.id for written in space.append_all(drafts, fixtures.ANN)]
    write_retired_workers(hub, decode_secret(secret), tasks, time.time_ns() // 1_000_000)
    fixtures.run_git(lead, "pull", "-q", "origin", "main")
    # One sync fetches a limited number of new logs.
    while len(fixtures.run_git(hub, "for-each-ref", "refs/waggle/main/").splitlines()) > 1:
        _run_waggle(lead, "members", "archive")
    _run_waggle(lead, "sync")
    return secret


def _measure_fresh_worker(directory: Path, secret: str) -> tuple[float, float]:
    """Return the CPU seconds and peak megabytes from `git clone` until the first agent starts."""
    _run_waggle(directory / "lead", "task", "add", "one more task")
    _run_waggle(directory / "lead", "sync", "--send")
    before_s = _get_children_cpu_s()
    fixtures.run_git(directory, "clone", "-q", f"file://{directory}/hub.git", "fresh")
    clone_s = _get_children_cpu_s() - before_s
    args = ("work", "--no-box", "--agent", "sleep 600", "--test", TEST_COMMAND)
    with subprocess.Popen(
        [*_WAGGLE, *args],
        cwd=directory / "fresh",
        env={**os.environ, "WAGGLE_INVITE": secret},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as worker:
        output = []
        for line in worker.stdout or ():
            output.append(line)
            if " started " in line:
                break
        else:
            raise RuntimeError(f"the worker started no agent:\n{''.join(output)}")
        cpu_s = sum(psutil.Process(worker.pid).cpu_times()[:4])
        status = Path(f"/proc/{worker.pid}/status").read_text(encoding="utf-8")
        worker.terminate()
        worker.communicate()
    return clone_s + cpu_s, int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6


def measure(work_dir: Path, quick: bool) -> str:  # noqa: FBT001 - the signature of every section
    """Return the page section about retired workers."""
    fixtures.isolate_environment(work_dir)
    many = MANY_QUICK if quick else MANY
    few_dir, many_dir = work_dir / "few", work_dir / "many"
    report_progress(f"retired: writing and archiving {FEW} and {many} logs")
    few_secret, many_secret = create_fleet(few_dir, FEW), create_fleet(many_dir, many)
    rows = []
    for label, command in (("Idle `sync`", "sync"), ("`status`", "status")):
        samples = [
            [_measure_cpu_s(item / "lead", command) for item in (few_dir, many_dir)]
            for _ in range(REPETITIONS)
        ]
        few_s, many_s = map(statistics.median, zip(*samples, strict=True))
        ratio = f"{many_s / few_s:.1f} times"
        rows.append(f"| {label}, CPU | {few_s:.2f} s | {many_s:.2f} s ({ratio}) |")
    few_s, few_mb = _measure_fresh_worker(few_dir, few_secret)
    many_s, many_mb = _measure_fresh_worker(many_dir, many_secret)
    table = "\n".join(rows)
    return f"""## Retired workers

Each retired worker was invited, finished one task and had its candidate landed, so the history of
tasks grows with the number of workers. The benchmark writes their logs directly, with 11 entries in
2 signed segments each, and archives them on a remote on the same disk. CPU time includes git on
both sides. `sync` and `status` run on the operator's clone (median of {REPETITIONS} runs). The
fresh worker is measured once, without a sandbox, from `git clone` until its first agent starts; its
memory is the peak resident size of the waggle process.

| | {FEW} retired | {many:,} retired |
|---|---|---|
{table}
| Fresh worker, CPU | {few_s:.1f} s | {many_s:.1f} s |
| Fresh worker, memory | {few_mb:.0f} MB | {many_mb:.0f} MB |
"""
