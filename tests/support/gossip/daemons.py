"""Clones that run `waggle up`, and commands in processes of their own."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.race.workspace import run_json_in_process

TIMEOUT_S = 90
POLL_INTERVAL_S = 0.2


@pytest.fixture
def clones(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Path]]:
    """Yield two clones of one project that have no remote and whose daemons can connect."""
    # Unix socket paths must be short.
    with tempfile.TemporaryDirectory(prefix="wg") as runtime:
        monkeypatch.setenv("XDG_RUNTIME_DIR", runtime)
        monkeypatch.setenv("WAGGLE_AGENT", "tester")
        git(tmp_path, "init", "-q", "seed")
        git(tmp_path / "seed", "commit", "-q", "--allow-empty", "-m", "begin")
        directories = [tmp_path / name for name in ("one", "two")]
        for directory in directories:
            git(tmp_path, "clone", "-q", "seed", directory.name)
            git(directory, "remote", "remove", "origin")
            run_json_in_process(directory, "init")
        yield directories


def build_argv(*args: str) -> list[str]:
    return [sys.executable, "-m", "waggle", *args]


def run_json(directory: Path, *args: str) -> dict[str, object]:
    """Run a command that must succeed in a process of its own, and return its JSON output."""
    result = subprocess.run(
        build_argv(*args, "--json"), cwd=directory, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
    output = json.loads(result.stdout)
    assert isinstance(output, dict), output
    return output


def list_titles(directory: Path, *tokens: object) -> list[str]:
    """Return the sorted task titles of a clone, once it has the writes that `tokens` name."""
    after = [word for token in tokens for word in ("--after", str(token))]
    tasks = run_json_in_process(directory, "tasks", "--wait", str(TIMEOUT_S), *after)["tasks"]
    assert isinstance(tasks, list), tasks
    return sorted(task["title"] for task in tasks)


@contextmanager
def run_daemon(
    directory: Path, *remotes: str, env: Mapping[str, str] | None = None
) -> Iterator[subprocess.Popen[str]]:
    """Run a sync daemon, which is open when the context starts and killed when it ends."""
    with subprocess.Popen(
        build_argv("up", *remotes), cwd=directory, env={**os.environ, **(env or {})}, text=True,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    ) as process:  # fmt: skip
        try:
            assert process.stdout
            first_line = process.stdout.readline()
            assert " open " in first_line, first_line
            yield process
        finally:
            process.kill()


def run_failing(directory: Path, *args: str, status: int = 2) -> str:
    """Run a command that must fail, and return its stderr."""
    result = subprocess.run(
        build_argv(*args), cwd=directory, capture_output=True, text=True, check=False
    )
    assert result.returncode == status, result.stdout + result.stderr
    return result.stderr
