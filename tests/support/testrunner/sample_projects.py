"""Helpers that write sample projects to a directory and run their real test commands."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

HOME = Path.home()
"""The real home directory, read before tests replace it. Toolchains are installed there."""


def build_environment(**variables: str) -> dict[str, str]:
    """Return a race's test environment: this suite's Python first, and package managers offline."""
    python_dir = os.path.dirname(sys.executable)
    return {
        **{name: value for name, value in os.environ.items() if name != "VIRTUAL_ENV"},
        "PATH": f"{python_dir}{os.pathsep}{os.environ['PATH']}",
        "CARGO_HOME": os.environ.get("CARGO_HOME", str(HOME / ".cargo")),
        "RUSTUP_HOME": os.environ.get("RUSTUP_HOME", str(HOME / ".rustup")),
        "GOCACHE": os.environ.get("GOCACHE", str(HOME / ".cache" / "go-build")),
        "GOPROXY": "off",
        "GOTOOLCHAIN": "local",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",  # this suite's plugins are slow to load
        **variables,
    }


def write_project(root: Path, files: Mapping[str, str]) -> str:
    """Write a project's files and return its root directory."""
    for name, text in files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
    return str(root)


def run_command(root: str, command: str, **variables: str) -> tuple[int, str]:
    """Run a test command as a test run does. Return its exit status and output."""
    completed = subprocess.run(
        ["sh", "-c", command],
        cwd=root,
        env=build_environment(**variables),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=120,
        check=False,
    )
    return completed.returncode, completed.stdout.decode(errors="replace")
