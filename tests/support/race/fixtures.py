"""Workspaces for races, with real git, real agents and real signals."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.race.workspace import InProcessWorkspace, Workspace


@pytest.fixture
def workspace(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Workspace]:
    """Yield a small project with a bug and a test. Commands run in-process; agents do not."""
    new_workspace = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    yield new_workspace
    new_workspace.close()


@pytest.fixture
def subprocess_workspace(tmp_path: Path) -> Iterator[Workspace]:
    """Yield the same project, but run every command in a subprocess, as users do."""
    new_workspace = Workspace(tmp_path)
    yield new_workspace
    new_workspace.close()
