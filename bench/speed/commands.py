"""Benchmarks of commands as processes, the way agents call them."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from bench.speed import fixtures
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, Timer, make_timer, measure_alternately, report_progress
from bench.speed.vote_logs import VoteLog

WAGGLE = Path(sys.executable).parent / "waggle"
_PYTHON = (sys.executable, "-c", "import sqlite3")
_HEAVY = {"libgit2": "pygit2", "the terminal library": "rich", "the command parser": "click"}
_IMPORTED = re.compile(r"^import time: +\d+ \| +\d+ \| +([\w.]+)$", re.MULTILINE)
_SETTING = (
    "Each repetition is a new process. The baseline is an interpreter that imports SQLite and "
    "exits, and the two are measured alternately. `waggle tasks` and `waggle choose` run on the "
    "log of {votes:,} votes."
)


def run_process(
    argv: Sequence[str | Path], repo_dir: Path, *, status: int = 0, stdin: str = "", **env: str
) -> subprocess.CompletedProcess[str]:
    """Run a program to completion; raise unless it exits with `status`."""
    process = subprocess.run(
        argv,
        cwd=repo_dir,
        env={**os.environ, **env},
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
    )
    if process.returncode != status:
        raise RuntimeError(f"{argv} exited with status {process.returncode}: {process.stderr}")
    return process


def _make_process_timer(
    argv: Sequence[str | Path], repo_dir: Path, expected_prefix: str = ""
) -> Timer:
    """Return a function that times a process and checks the start of its output."""

    def time_process() -> float:
        outputs: list[str] = []
        elapsed = make_timer(lambda: outputs.append(run_process(argv, repo_dir).stdout))()
        assert outputs[0].startswith(expected_prefix), outputs[0]
        return elapsed

    return time_process


def measure(sizes: Sizes, step: VoteLog, directory: Path) -> Section:
    """Measure the commands. `step` is the log that they read."""
    report_progress("commands")
    repo_dir = fixtures.create_repository(directory / "commands")
    with fixtures.open_space(repo_dir) as space:
        poll = fixtures.create_poll(space, 1, 1, 1, 1)
        space.refresh_view()  # Agents vote on what they were shown, so it is already folded.
    vote = (WAGGLE, "vote", poll.candidates[0][0][:16], "--up")
    choose = (WAGGLE, "choose", step.poll.tasks[0])
    with fixtures.open_space(step.directory) as space:
        space.refresh_view()
    measured, python, tasks, chosen = measure_alternately(
        sizes.commands,
        _make_process_timer(vote, repo_dir, "vote "),
        _make_process_timer(_PYTHON, repo_dir),
        _make_process_timer((WAGGLE, "tasks"), step.directory),
        _make_process_timer(choose, step.directory),
    )
    against = '`python -c "import sqlite3"`'
    rows = (
        Row(label="`waggle vote`", measured=measured, baseline=python, baseline_label=against,
            goals=(Goal(limit=3),)),
        *_count_heavy_imports(vote, repo_dir),
        Row(label="`waggle tasks`", measured=tasks, baseline=python, baseline_label=against),
        Row(label="`waggle choose`", measured=chosen, baseline=python, baseline_label=against),
    )  # fmt: skip
    return Section(title="Commands", setting=_SETTING.format(votes=step.votes), rows=rows)


def _count_heavy_imports(vote: Sequence[str | Path], repo_dir: Path) -> tuple[Row, ...]:
    """Count the modules that a vote imports, as reported by the interpreter."""
    import_log = run_process(vote, repo_dir, PYTHONPROFILEIMPORTTIME="1").stderr
    names = set(_IMPORTED.findall(import_log))
    assert "sqlite3" in names, "the interpreter did not report imports"
    counts = {
        label: sum(name.split(".")[0] == package for name in names)
        for label, package in _HEAVY.items()
    }
    return tuple(
        Row(
            label=(
                f"modules from {label} (`{_HEAVY[label]}`) among the {len(names)} that `waggle "
                "vote` imports"
            ),
            measured=Samples((float(count),), "modules"),
            goals=(Goal(limit=0, of="figure"),),
        )
        for label, count in counts.items()
    )
