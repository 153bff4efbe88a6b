"""How CPU time grows with a repository: at a typical size, and at ten times that."""

from __future__ import annotations

import json
import os
import resource
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from bench.speed import fixtures
from bench.speed.commands import WAGGLE, run_process
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, report_progress

_SETTING = (
    "CPU time of whole commands, including git. Reads should cost the same at any size. "
    "Everything else should cost at most ten times as much at ten times the size."
)
Prepare = Callable[[Path, int], Sequence[str | Path]]
"""Fills a repository to a given size, and returns the command to measure in it."""


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure each command at both sizes."""
    cases: tuple[tuple[str, Prepare, float], ...] = (
        ("`waggle prime`, {} open tasks", _prepare_task_command("prime"), 2.0),
        ("`waggle status`, {} open tasks", _prepare_task_command("status"), 2.0),
        ("`waggle import`, a queue of {} lines", _prepare_import, 10.0),
        ("`waggle publish`, {} tags", _prepare_tags, 2.0),
        ("`waggle publish`, a lock file of {} lines", _prepare_lock_file, 10.0),
        ("a race of two agents, {} files", _prepare_race, 10.0),
    )
    rows = []
    for number, (label, prepare, limit) in enumerate(cases):
        small, large = (
            _measure_cpu_time(prepare, directory / f"growing-{number}-{size}", size)
            for size in (sizes.base_size, 10 * sizes.base_size)
        )
        full_label = label.format(f"{10 * sizes.base_size:,}")
        against = f"with {sizes.base_size:,}"
        rows.append(
            Row(
                label=full_label,
                measured=large,
                baseline=small,
                baseline_label=against,
                goals=(Goal(limit=limit),),
            )
        )
    return Section(title="Scaling to ten times the size", setting=_SETTING, rows=tuple(rows))


def _measure_cpu_time(prepare: Prepare, repo_dir: Path, size: int) -> Samples:
    report_progress(f"{repo_dir.name}")
    fixtures.create_repository(repo_dir)
    (repo_dir / "calc.py").write_text("def add(a, b):\n    return a - b\n")
    fixtures.run_git(repo_dir, "add", ".")
    fixtures.run_git(repo_dir, "commit", "--quiet", "-m", "begin")
    argv = prepare(repo_dir, size)
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    run_process(argv, repo_dir, WAGGLE_READABLE=str(repo_dir.parent))
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu_seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return Samples((cpu_seconds,))


def _import_tasks(repo_dir: Path, lines: int) -> None:
    queue = repo_dir.parent / f"{repo_dir.name}.md"
    queue.write_text("".join(f"- [ ] task number {number}\n" for number in range(lines)))
    run_process((WAGGLE, "import", queue), repo_dir)


def _prepare_task_command(command: str) -> Prepare:
    def prepare(repo_dir: Path, size: int) -> Sequence[str | Path]:
        _import_tasks(repo_dir, size)
        run_process((WAGGLE, command), repo_dir)  # Fold the new entries first.
        return WAGGLE, command

    return prepare


def _prepare_import(repo_dir: Path, size: int) -> Sequence[str | Path]:
    queue = repo_dir.parent / f"{repo_dir.name}.md"
    queue.write_text("".join(f"- [ ] task number {number}\n" for number in range(size)))
    return WAGGLE, "import", queue


def _prepare_tags(repo_dir: Path, size: int) -> Sequence[str | Path]:
    head = fixtures.run_git(repo_dir, "rev-parse", "HEAD").strip()
    refs = "".join(f"create refs/tags/v{number} {head}\n" for number in range(size))
    run_process(("git", "update-ref", "--stdin"), repo_dir, stdin=refs)
    return _prepare_publish(repo_dir)


def _prepare_lock_file(repo_dir: Path, size: int) -> Sequence[str | Path]:
    entry = '  {{"name": "package-{0}", "integrity": "sha512-{0:064x}{0:022x}=="}}'
    rows = [entry.format(number) for number in range(size)]
    (repo_dir / "package-lock.json").write_text("[\n" + ",\n".join(rows) + "\n]\n")
    return _prepare_publish(repo_dir)


def _prepare_publish(repo_dir: Path) -> Sequence[str | Path]:
    task = json.loads(run_process((WAGGLE, "task", "add", "x", "--json"), repo_dir).stdout)["task"][
        "id"
    ]
    (repo_dir / "calc.py").write_text("def add(a, b):\n    return a + b\n")
    return WAGGLE, "publish", task


def _prepare_race(repo_dir: Path, size: int) -> Sequence[str | Path]:
    for number in range(size):
        path = repo_dir / f"part{number % 100}" / f"file{number}.txt"
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"{number}\n")
    fixtures.run_git(repo_dir, "add", ".")
    fixtures.run_git(repo_dir, "commit", "--quiet", "-m", "many")
    agent = f"{sys.executable} -c \"open('calc.py', 'a').write('# {{}}' + chr(10))\""
    return (
        WAGGLE, "race", "x", "--agent", agent.format("a"), "--agent", agent.format("b"),
        "--test", "true", "--jobs", str(os.cpu_count() or 1),
    )  # fmt: skip
