"""On a full or read-only disk, commands still read, and say why they cannot write."""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest
from tests.support.crash.disks import MIB, fill_disk, mount_tmpfs
from tests.support.crash.fixtures import tally
from tests.support.crash.harness import create_store, open_space
from tests.support.crash.small_disks import ANN, disk, make_draft, run_waggle

import waggle
from waggle.base.errors import WaggleError

__all__ = ["disk", "tally"]


def test_full_disk_is_readable(disk: str, tally: Counter[str]) -> None:
    directory = create_store(f"{disk}/repository")
    with open_space(directory) as space:
        space.append(make_draft("folded"), ANN)
        space.refresh_view()
        space.append(make_draft("not folded yet"), ANN)
        ballast = fill_disk(disk)
        # First while another process has it open, as a sync daemon would, and then while none has.
        assert "not folded yet" in run_waggle(directory, "task", "list").stdout
    listed = run_waggle(directory, "task", "list")
    assert listed.returncode == 0
    assert "  folded" in listed.stdout
    assert "not folded yet" in listed.stdout
    assert "whether the disk is full" in listed.stderr
    for args in (["status"], ["choose"], ["prime"], ["members"]):
        assert run_waggle(directory, *args).returncode == 0, args
    doctor = run_waggle(directory, "doctor").stdout
    assert doctor.count("\nerror ") == 1, doctor
    refused = run_waggle(directory, "task", "add", "new")
    assert refused.returncode == 7
    assert "nothing was recorded" in refused.stderr
    os.remove(ballast)
    assert run_waggle(directory, "task", "add", "new").returncode == 0
    assert run_waggle(directory, "task", "list").stderr == ""
    tally["full disks: reading"] += 1


def test_doctor_checks_every_disk_that_waggle_writes_to(
    tmp_path: Path, tally: Counter[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = create_store(str(tmp_path / "repository"))
    with mount_tmpfs(str(tmp_path / "home"), 12 * MIB) as home:
        monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
        monkeypatch.delenv("WAGGLE_WORKTREES", raising=False)
        monkeypatch.setenv("HOME", home)
        assert f"agent and test worktrees ({home})" in run_waggle(directory, "doctor").stdout
    tally["full disks: doctor"] += 1


def test_read_only_disk_is_readable(tmp_path: Path, tally: Counter[str]) -> None:
    """This includes a cleanly closed store, whose journal has no write-ahead log."""
    with mount_tmpfs(str(tmp_path / "small"), 12 * MIB) as mount_point:
        directory = create_store(f"{mount_point}/repository")
        with open_space(directory) as space:
            space.append(make_draft("folded"), ANN)
            space.refresh_view()
        subprocess.run(["mount", "-o", "remount,ro", mount_point], check=True)
        for args in (["task", "list"], ["prime"], ["status"]):
            assert run_waggle(directory, *args).returncode == 0, args
        refused = run_waggle(directory, "task", "add", "new")
        assert refused.returncode == 7
        assert "nothing was recorded" in refused.stderr
        with waggle.open(directory) as api_space:
            assert [task.title for task in api_space.task.list().tasks] == ["folded"]
            with pytest.raises(WaggleError, match="nothing was recorded"):
                api_space.task.add("new")
        doctor = run_waggle(directory, "doctor").stdout
        assert doctor.count("\nerror ") == 1, doctor
    tally["disks without writes: reading"] += 1


@pytest.mark.parametrize(
    ("args", "status"),
    [
        ("task list", 0),
        ("task add x", 7),
        ("render ../out", 7),
        ("once k -- true", 125),
        ("doctor", 8),
    ],
)
def test_read_only_disk_is_not_reported_as_internal_error(
    tmp_path: Path, args: str, status: int
) -> None:
    mount_point = str(tmp_path / "small")
    with mount_tmpfs(mount_point, 12 * MIB):
        directory = create_store(f"{mount_point}/repository")
        subprocess.run(["mount", "-o", "remount,ro", mount_point], check=True)
        argv = [sys.executable, "-m", "waggle", *args.split()]
        completed = subprocess.run(argv, cwd=directory, capture_output=True, text=True, check=False)
    assert completed.returncode == status, completed
    assert "report" not in completed.stderr
    assert "is not writable" in completed.stdout or args != "doctor"
