"""A small disk for a store, large entries that fill it, and commands that run on it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.crash.disks import MIB, make_image, mount_image, mount_tmpfs

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.tasks import TaskAdd

ANN = Agent(name="ann")
PROMPT = "x" * 8000


@pytest.fixture(params=["tmpfs", "ext4"])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> object:
    """Yield the mount point of a small file system."""
    mount_point = str(tmp_path / "small")
    if request.param == "tmpfs":
        with mount_tmpfs(mount_point, 12 * MIB):
            yield mount_point
    else:
        with mount_image(make_image(str(tmp_path / "disk"), 24 * MIB), mount_point):
            yield mount_point


def make_draft(key: str) -> Draft:
    return Draft(body=TaskAdd(title=key, prompt=PROMPT), key=key)


def run_waggle(directory: str, *args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "waggle", *args],
        cwd=directory,
        env={**os.environ, "WAGGLE_AGENT": "ann"},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
