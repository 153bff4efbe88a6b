"""Measure what it costs to start a run in each sandbox backend."""

from __future__ import annotations

import argparse
import asyncio
import ctypes
import os
import resource
import statistics
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from bench import pages
from bench.speed import fixtures
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import report_progress
from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.worktree import run_dirs
from waggle.testrunner.runs import runner

REPEATS = 15
PR_SET_CHILD_SUBREAPER = 36
TEARDOWN_S = 0.2
"""How long the last processes of a sandbox get to exit, so that their CPU time is counted."""


def create_project(directory: Path) -> Path:
    """Create a repository of two files."""
    repo_dir = fixtures.create_repository(directory)
    (repo_dir / ".gitignore").write_text("node_modules\n")
    (repo_dir / "main.js").write_text("bad\n")
    fixtures.run_git(repo_dir, "add", ".")
    fixtures.run_git(repo_dir, "commit", "--quiet", "-m", "begin")
    return repo_dir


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
            sandboxes.append(sandbox)
    return sandboxes


def read_cpu_s() -> float:
    """Return the CPU time of this process and of its descendants that have exited."""
    time.sleep(TEARDOWN_S)
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


async def time_run(sandbox: Sandbox, commit: str, *, has_allow_list: bool = False) -> float:
    """Return the CPU time that it takes to check out `commit` and to run `true` in it.

    With `has_allow_list`, the run gets a proxy as an agent does.
    """
    env = runner.TestEnvironment(repository=sandbox.repository, sandbox=sandbox, environ=os.environ)
    if has_allow_list:
        env = env.with_allowed_hosts(())
    directory = os.path.join(sandbox.runs_dir, "start-up")
    started = read_cpu_s()
    tree = await runner.check_out_commit(env, directory, commit)
    with NetworkGateway() as gateway:
        process_end = await runner.run_in_sandbox(
            env, tree, "true", f"{directory}.log", None, gateway=gateway if has_allow_list else None
        )
    finished = read_cpu_s()
    run_dirs.remove_run_dir(directory)
    if process_end.exit:
        raise RuntimeError(f"`true` exited with status {process_end.exit} in {sandbox.name}")
    return finished - started


def measure_start_up(repo_dir: Path, sandboxes: list[Sandbox], repeats: int) -> list[str]:
    """Return the lines on the cost of one run in a project without ignored files."""
    if sys.platform == "linux":
        # bubblewrap can exit before its children, whose CPU time would then not be counted.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    commit = fixtures.run_git(repo_dir, "rev-parse", "HEAD")
    samples: dict[str, list[float]] = {sandbox.name: [] for sandbox in sandboxes}
    proxied: dict[str, list[float]] = {sandbox.name: [] for sandbox in sandboxes}
    for _ in range(repeats):
        for sandbox in sandboxes:
            samples[sandbox.name].append(asyncio.run(time_run(sandbox, commit)))
            run = time_run(sandbox, commit, has_allow_list=True)
            proxied[sandbox.name].append(asyncio.run(run))
    lines = [
        f"Medians of {repeats} alternating runs in a project of two files.",
        "",
        "| Backend | CPU time to check out and run `true` | Compared with `none` | With proxy |",
        "|---|---|---|---|",
    ]
    baseline_s = statistics.median(samples["none"])
    for name, values in samples.items():
        median_s = statistics.median(values)
        cells = f"{median_s * 1000:.0f} ms | {median_s / baseline_s:.1f} times"
        with_proxy = "-" if name == "none" else f"{statistics.median(proxied[name]) * 1000:.0f} ms"
        lines.append(f"| {name} | {cells} | {with_proxy} |")
    return lines


def main() -> None:
    """Run the measurements and update the page."""
    parser = argparse.ArgumentParser(prog="python -m bench sandbox", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="measure once, and only print")
    is_quick, load = parser.parse_args().quick, os.getloadavg()[0]
    with tempfile.TemporaryDirectory(prefix="waggle-bench-") as name:
        directory = Path(name).resolve()
        fixtures.isolate_environment(directory)
        repo_dir = create_project(directory / "project")
        lines = measure_start_up(repo_dir, open_sandboxes(repo_dir), 1 if is_quick else REPEATS)
        text = "\n".join([*lines, "", *format_machine_info(directory, load)])
    print(text)
    if not is_quick:
        pages.write_results(pages.get_page("sandbox"), text)


if __name__ == "__main__":
    main()
