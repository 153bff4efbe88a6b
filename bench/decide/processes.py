"""Runs a chain or a command in a new process, and counts the CPU time of all its descendants."""

from __future__ import annotations

import ctypes
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from bench.decide import workload
from bench.pages import ROOT
from bench.speed.fixtures import run_git

PR_SET_CHILD_SUBREAPER = 36


class ChainRun(Struct, frozen=True):
    """What a chain's process reports. The peers report only `value` and `samples`."""

    value: int
    samples: int
    last_task: str = ""
    total_cpu_s: float = 0
    """The whole process with its descendants, as its parent measures it."""


def create_project(work_dir: Path) -> Path:
    """Create a new repository with one commit in `work_dir`."""
    project = Path(tempfile.mkdtemp(dir=work_dir))
    run_git(project, "init", "--quiet", "--initial-branch=main")
    run_git(project, "commit", "--quiet", "--allow-empty", "--message=Start")
    return project


def run_measured(
    argv: Sequence[str], environ: Mapping[str, str] | None = None
) -> tuple[float, bytes]:
    """Run `argv`, wait for all its descendants, and return their CPU seconds and its output."""
    if sys.platform == "linux":
        # Adopt detached processes, such as git's maintenance, whose time would otherwise be lost.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    before = workload.read_children_cpu_s()
    process = subprocess.run(argv, cwd=ROOT, env=environ, stdout=subprocess.PIPE, check=True)
    with suppress(ChildProcessError):
        while True:
            os.wait()
    return workload.read_children_cpu_s() - before, process.stdout


def run_chain(system: str, project: Path, steps: int, python: str = sys.executable) -> ChainRun:
    """Run `steps` steps with `system`, and check that it did the same work as a plain loop."""
    argv = [python, "-m", f"bench.decide.{system.lower()}_chain", str(project), str(steps)]
    cpu_s, output = run_measured(argv)
    run = msgspec.json.decode(output.splitlines()[-1], type=ChainRun)
    found, expected = (run.value, run.samples), workload.compute_expected_outcome(steps)
    assert found == expected, f"{system} has the value and samples {found}, not {expected}"
    return replace(run, total_cpu_s=cpu_s)
