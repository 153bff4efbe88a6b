"""Measure what each sandbox backend costs: per run, and in a race with a large node_modules."""

from __future__ import annotations

import argparse
import asyncio
import ctypes
import os
import random
import re
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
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
PR_SET_CHILD_SUBREAPER = 36
TEARDOWN_S = 0.2
"""How long the last processes of a sandbox get to exit, so that their CPU time is counted."""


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


def read_cpu_s() -> float:
    """Return the CPU time of this process and of its descendants that have exited."""
    time.sleep(TEARDOWN_S)
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


async def time_run(sandbox: Sandbox, commit: str) -> float:
    """Return the CPU time that it takes to check out `commit` and to run `true` in it."""
    env = runner.TestEnvironment(repository=sandbox.repository, sandbox=sandbox, environ=os.environ)
    directory = os.path.join(sandbox.runs_dir, "start-up")
    started = read_cpu_s()
    tree = await runner.check_out_commit(env, directory, commit)
    process_end = await runner.run_in_sandbox(env, tree, "true", f"{directory}.log", None)
    finished = read_cpu_s()
    run_dirs.remove_run_dir(directory)
    if process_end.exit:
        raise RuntimeError(f"`true` exited with status {process_end.exit} in {sandbox.name}")
    return finished - started


def measure_start_up(repo_dir: Path, sandboxes: list[Sandbox], sizes: Sizes) -> list[str]:
    """Return the section on the cost of one run in a project without ignored files."""
    if sys.platform == "linux":
        # bubblewrap can exit before its children, whose CPU time would then not be counted.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    commit = fixtures.run_git(repo_dir, "rev-parse", "HEAD")
    samples: dict[str, list[float]] = {sandbox.name: [] for sandbox in sandboxes}
    for _ in range(sizes.repeats):
        for sandbox in sandboxes:
            samples[sandbox.name].append(asyncio.run(time_run(sandbox, commit)))
    lines = [
        "## Start-up cost per run",
        "",
        f"Medians of {sizes.repeats} alternating runs in a project of two files.",
        "",
        "| Backend | CPU time to check out and run `true` | Compared with `none` |",
        "|---|---|---|",
    ]
    baseline_s = statistics.median(samples["none"])
    for name, values in samples.items():
        median_s = statistics.median(values)
        lines.append(f"| {name} | {median_s * 1000:.0f} ms | {median_s / baseline_s:.1f} times |")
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
    parser.add_argument("--start-up", action="store_true", help="skip the race")
    options = parser.parse_args()
    sizes, load = QUICK if options.quick else FULL, os.getloadavg()[0]
    with tempfile.TemporaryDirectory(prefix="waggle-bench-", dir=options.directory) as name:
        directory = Path(name).resolve()
        fixtures.isolate_environment(directory)
        repo_dir = create_project(directory / "project")
        sandboxes = open_sandboxes(repo_dir)
        machine_info = format_machine_info(directory, load)
        sections = [measure_start_up(repo_dir, sandboxes, sizes)]
        if not options.start_up and any(sandbox.supports_overlays for sandbox in sandboxes):
            sections.append(measure_race(repo_dir, sizes))
    for lines in sections:
        text = "\n".join([*lines, "", *machine_info])
        print(text, end="\n\n")
        if not options.quick:
            pages.write_results_section(pages.get_page("sandbox"), text)


if __name__ == "__main__":
    main()
