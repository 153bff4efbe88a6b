"""Helpers that run small projects' tests with the real tools, without a sandbox."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from waggle.testrunner.ecosystems.reporter_env import ReporterEnv
from waggle.testrunner.runs import reporting
from waggle.testrunner.runs.reporting import junit
from waggle.testrunner.runs.results import TestResults

HOME = os.environ["HOME"]
"""The real home directory, read before tests replace it. Toolchains and their caches are there."""


def require_program(program: str) -> None:
    if shutil.which(program) is None:
        pytest.skip(f"NOT TESTED: {program} is not installed, so its runner was not tried")


def write_files(tree: Path, files: Mapping[str, str]) -> None:
    for path, text in files.items():
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        (tree / path).write_text(text)


def make_reporter_env(tree: Path, **fields: object) -> ReporterEnv:
    """Return a reporter environment that lists all files in `tree`."""
    report = tempfile.mkdtemp(prefix=f"{tree.name}-report", dir=tree.parent)
    reporter_env = ReporterEnv(
        checkout_dir=str(tree),
        sandbox_checkout_dir=str(tree),
        files=[str(path.relative_to(tree)) for path in tree.rglob("*") if path.is_file()],
        report_dir=report,
        sandbox_report_dir=report,
        passing_canary="Qa1b2c3",
        failing_canary="Qd4e5f6",
        **fields,  # type: ignore[arg-type] # its other fields
    )
    junit.write_start_marker(reporter_env)
    return reporter_env


def run_tests(
    tree: Path, command: str, only_tests: Sequence[str] = (), /, **environ: str
) -> tuple[int, str, TestResults | None]:
    """Run tests with reporters. Return the exit status, the output and the test case results."""
    reporter_env = make_reporter_env(tree, only_tests=only_tests)
    base_environ = {**os.environ, "HOME": HOME, "PYTEST_CURRENT_TEST": "", **environ}
    reporter_variables = reporting.install_reporters(reporter_env, base_environ)
    completed = run_shell(
        tree, reporting.preserve_reporters(command), {**base_environ, **reporter_variables}
    )
    return completed.returncode, completed.stdout, reporting.read_results(reporter_env)


def run_shell(
    tree: Path, command: str, environ: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["sh", "-c", command],
        cwd=tree,
        env=environ or {**os.environ, "HOME": HOME},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
