"""Hooks in git's configuration, which only git 2.54 and later run."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from tests.conftest import git


def has_configured_hooks() -> bool:
    """Return whether the git on PATH knows such hooks."""
    usage = subprocess.run(["git", "hook", "-h"], capture_output=True, text=True, check=False)
    return "git hook list" in usage.stdout + usage.stderr


NEEDS_NEW_GIT = [
    pytest.mark.new_git,
    pytest.mark.skipif(not has_configured_hooks(), reason="git 2.54 or later is not on PATH"),
]


def configure_hook(directory: Path, name: str, command: str, *events: str, file: str = "") -> None:
    """Define a hook in the repository at `directory`, or in the configuration `file`."""
    place = ("--file", file) if file else ()
    git(directory, "config", *place, f"hook.{name}.command", command)
    for event in events:
        git(directory, "config", *place, "--add", f"hook.{name}.event", event)
