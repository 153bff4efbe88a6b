"""Fixtures that open a store through the Python API."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import jedi
import pytest
from tests.support.race.fixtures import subprocess_workspace, workspace

import waggle

__all__ = ["subprocess_workspace", "workspace"]


@pytest.fixture
def top(tmp_path: Path) -> Path:
    subprocess.run(["git", "init", "-q", str(tmp_path)], check=True)
    return tmp_path


@pytest.fixture
def space(top: Path) -> Iterator[waggle.Space]:
    with waggle.open(top, init=True) as opened:
        yield opened


@pytest.fixture(scope="session", autouse=True)
def _isolate_jedi_cache(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Give Jedi its own cache, or it may read one that another test process is writing."""
    jedi.settings.cache_directory = str(tmp_path_factory.mktemp("jedi"))
