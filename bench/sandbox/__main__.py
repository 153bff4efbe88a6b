"""Measure what each sandbox backend costs: per run, and in a race with a large node_modules."""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import re
import statistics
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from bench import pages
from bench.speed import fixtures
from bench.speed.commands import WAGGLE, run_process
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import report_progress
from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.fallback import CopyingSandbox
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.worktree import run_dirs
from waggle.testrunner.runs import runner

ANSWERS = ("good", "worse")
"""What each agent writes. Only the first passes, so there is no tie."""
FILES_PER_PACKAGE = 60
DIRS_PER_PACKAGE = 7


@dataclass(frozen=True)
class Sizes:
    """The size of the project and of the work in the race."""

    files: int
    megabytes: int
    agent_s: float
    test_s: float
    repeats: int


FULL = Sizes(files=80_000, megabytes=1000, agent_s=30, test_s=3, repeats=15)
QUICK = Sizes(files=1200, megabytes=5, agent_s=0, test_s=0, repeats=1)


def create_project(directory: Path) -> Path:
    """Create a small repository that ignores node_modules."""
    repo_dir = fixtures.create_repository(directory)
    (repo_dir / ".gitignore").write_text("node_modules\n")
    (repo_dir / "main.js").write_text("bad\n")
    fixtures.run_git(repo_dir, "add", ".")
    fixtures.run_git(repo_dir, "commit", "--quiet", "-m", "begin")
    return repo_dir


def create_node_modules(root: Path, sizes: Sizes) -> None:
    """Write packages of text files, most of them small and a few large, as npm installs them."""
    rng = random.Random(0)
    weights = [rng.lognormvariate(0, 1.9) for _ in range(sizes.files)]
    scale = sizes.megabytes * 10**6 / sum(weights)
    line = b"exports.value = require('./lib/value.js'); // a line of a package\n"
    for number, weight in enumerate(weights):
        package, index = divmod(number, FILES_PER_PACKAGE)
        path = root / f"package{package}" / f"lib{index % DIRS_PER_PACKAGE}" / f"file{index}.js"
        path.parent.mkdir(parents=True, exist_ok=True)
        size = round(weight * scale)
        path.write_bytes((line * (size // len(line) + 1))[:size])
    (root / "check.sh").write_text(f"grep -q good {root.parent}/main.js\n")
    os.sync()


def can_clone(directory: Path) -> bool:
    """Return whether GNU cp can clone a file in `directory`."""
    (directory / "original").write_text("text")
    command = ["cp", "--reflink=always", "original", "clone"]
    return not subprocess.run(command, cwd=directory, capture_output=True, check=False).returncode


def open_sandboxes(repo_dir: Path) -> list[Sandbox]:
    """Return every backend that works on this machine."""
    repository, runs_dir = find_repository(str(repo_dir), {}), os.environ["WAGGLE_WORKTREES"]
    sandboxes: list[Sandbox] = []
    for choice in ("bubblewrap", "seatbelt", "container", "none"):
        try:
            sandbox = backend.select_sandbox(
                repository, runs_dir, SandboxPolicy(), os.environ, choice=choice
            )
        except WaggleError as error:
            report_progress(f"skipping {choice}: {error.message}")
        else:
            sandboxes += [sandbox] if sandbox.name == choice else []
    return [*sandboxes, CopyingSandbox(repository, runs_dir, SandboxPolicy(), os.environ)]


async def time_run(sandbox: Sandbox, commit: str) -> tuple[float, float]:
    """Return the seconds that it takes to provision a run and to run `true` in it."""
    env = runner.TestEnvironment(repository=sandbox.repository, sandbox=sandbox, environ=os.environ)
    directory = os.path.join(sandbox.runs_dir, "start-up")
    started = time.perf_counter()
    tree = await runner.check_out_commit(env, directory, commit)
    provisioned = time.perf_counter()
    process_end = await runner.run_in_sandbox(env, tree, "true", f"{directory}.log", None)
    finished = time.perf_counter()
    run_dirs.remove_run_dir(directory)
    if process_end.exit:
        raise RuntimeError(f"`true` exited with status {process_end.exit} in {sandbox.name}")
    return provisioned - started, finished - provisioned


def measure_start_up(repo_dir: Path, sandboxes: list[Sandbox], sizes: Sizes) -> list[str]:
    """Return the section on the cost of one run in a project without ignored files."""
    commit = fixtures.run_git(repo_dir, "rev-parse", "HEAD")
    lines = [
        "## Start-up cost per run",
        "",
        f"Medians of {sizes.repeats} runs in a project of two files.",
        "",
        "| Backend | Check out and provision | Run `true` |",
        "|---|---|---|",
    ]
    for sandbox in sandboxes:
        samples = [asyncio.run(time_run(sandbox, commit)) for _ in range(sizes.repeats)]
        medians = (statistics.median(column) for column in zip(*samples, strict=True))
        lines.append(f"| {sandbox.name} | {' | '.join(f'{s * 1000:.0f} ms' for s in medians)} |")
    return lines


def time_race(repo_dir: Path, choice: str, sizes: Sizes) -> tuple[float, str]:
    """Return the duration and the debug log of a race with the backend `choice`."""
    report_progress(f"a race with --sandbox {choice}")
    command: list[str | Path] = [WAGGLE, "--verbose", "race", f"make it good in {choice}"]
    for number, word in enumerate(ANSWERS):
        script = f"sleep {sizes.agent_s}; echo {word} > main.js"
        command += ["--agent", f"a{number}=sh -c '{script}'"]
    command += ["--sandbox", choice, "--test", f"sleep {sizes.test_s}; sh node_modules/check.sh"]
    started = time.perf_counter()
    log = run_process(command, repo_dir).stderr
    return time.perf_counter() - started, log


def measure_race(repo_dir: Path, sizes: Sizes) -> list[str]:
    """Return the section that compares a race in copies with one in overlays."""
    report_progress("writing node_modules")
    create_node_modules(repo_dir / "node_modules", sizes)
    overlays_s, _ = time_race(repo_dir, "bubblewrap", sizes)
    copies_s, log = time_race(repo_dir, "none", sizes)
    scans = len(re.findall(r"scanned \S*/node_modules:", log))
    reuses = len(re.findall(r"reused a copy of \S*/node_modules:", log))
    ratio, clones = copies_s / overlays_s, can_clone(repo_dir.parent)
    return [
        "## A race with a large node_modules",
        "",
        (
            f"{sizes.megabytes:,} MB in {sizes.files:,} files, {len(ANSWERS)} agents that take "
            f"{sizes.agent_s:g} s, and tests that take {sizes.test_s:g} s. Each race ran once, on "
            f"a file system that {'can' if clones else 'cannot'} clone files."
        ),
        "",
        "| Measure | Result |",
        "|---|---|",
        f"| With bubblewrap and overlays | {overlays_s:.1f} s |",
        f"| With copies | {copies_s:.1f} s |",
        f"| Added by copies | {copies_s - overlays_s:.1f} s |",
        f"| Ratio | {ratio:.2f} |",
        f"| Scans of node_modules | {scans} |",
        f"| Test runs that reused a copy | {reuses} |",
    ]


def main() -> None:
    """Run the measurements and update the page."""
    parser = argparse.ArgumentParser(prog="python -m bench sandbox", description=__doc__)
    parser.add_argument("--directory", type=Path, help="where to work, such as an XFS mount")
    parser.add_argument("--quick", action="store_true", help="use a small size and only print")
    options = parser.parse_args()
    sizes, load = QUICK if options.quick else FULL, os.getloadavg()[0]
    with tempfile.TemporaryDirectory(prefix="waggle-bench-", dir=options.directory) as name:
        directory = Path(name).resolve()
        fixtures.isolate_environment(directory)
        repo_dir = create_project(directory / "project")
        sandboxes = open_sandboxes(repo_dir)
        sections = [
            format_machine_info(directory, load),
            measure_start_up(repo_dir, sandboxes, sizes),
        ]
        if any(sandbox.supports_overlays for sandbox in sandboxes):
            sections.append(measure_race(repo_dir, sizes))
    text = "\n\n".join("\n".join(lines) for lines in sections)
    print(text)
    if not options.quick:
        pages.write_results(pages.get_page("sandbox"), text)


if __name__ == "__main__":
    main()
