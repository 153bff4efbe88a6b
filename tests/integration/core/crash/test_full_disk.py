"""On a full disk, errors are definite, nothing is corrupted, and work resumes afterwards."""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.support.crash.disks import MIB, fill_disk, make_image, mount_image, mount_tmpfs
from tests.support.crash.harness import create_store, open_space, verify_recovery

import waggle
from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.commit import CRASH_POINTS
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


def append_until_full(space: LocalSpace, name: str, acked: dict[str, str]) -> WaggleError:
    for number in range(10_000):
        try:
            acked[f"{name}{number}"] = space.append(make_draft(f"{name}{number}"), ANN).id
        except WaggleError as error:
            return error
    raise AssertionError("a full disk took 10,000 entries")


def test_append_on_full_disk_fails_definitely(disk: str, tally: Counter[str]) -> None:
    directory = create_store(f"{disk}/repository")
    acked: dict[str, str] = {}
    with open_space(directory) as space:
        acked["first"] = space.append(make_draft("first"), ANN).id
        space.commit_journal()
        ballast = fill_disk(disk)
        error = append_until_full(space, "full", acked)
        assert error.code == "environment", f"{error.code}: {error}"
        assert error.kind.definite
        assert len(space.journal.read_entries(space.name, 0)) == len(acked)
        os.remove(ballast)
        refused = f"full{len(acked) - 1}"
        acked[refused] = space.append(make_draft(refused), ANN).id
    verify_recovery(directory, [acked], tally)
    tally["full disks: append"] += 1


def test_opening_on_full_disk_succeeds_or_reports_why(disk: str, tally: Counter[str]) -> None:
    directory = create_store(f"{disk}/repository")
    with open_space(directory) as space:
        acked = {"first": space.append(make_draft("first"), ANN).id}
    ballast = fill_disk(disk)
    with pytest.raises(WaggleError) as refused, open_space(directory) as space:
        raise append_until_full(space, "full", acked)
    assert refused.value.code == "environment", f"{refused.value.code}: {refused.value}"
    os.remove(ballast)
    verify_recovery(directory, [acked], tally)
    tally["full disks: opening"] += 1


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
    assert "Is the disk full?" in listed.stderr
    for args in (["status"], ["choose"], ["prime"], ["members"]):
        assert run_waggle(directory, *args).returncode == 0, args
    doctor = run_waggle(directory, "doctor").stdout
    assert doctor.count("\nerror ") == 1, doctor
    refused = run_waggle(directory, "task", "add", "new")
    assert refused.returncode == 7
    assert "nothing was appended" in refused.stderr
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
        assert "nothing was appended" in refused.stderr
        with waggle.open(directory) as api_space:
            assert [task.title for task in api_space.task.list().tasks] == ["folded"]
            with pytest.raises(WaggleError, match="nothing was appended"):
                api_space.task.add("new")
        doctor = run_waggle(directory, "doctor").stdout
        assert doctor.count("\nerror ") == 1, doctor
    tally["disks without writes: reading"] += 1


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


def test_nearly_full_disk_reports_whether_entry_was_appended(
    disk: str, tally: Counter[str]
) -> None:
    """The journal may accept an entry although the view or git has no room for it."""
    directory = create_store(f"{disk}/repository")
    run_waggle(directory, "task", "add", "first")
    before = run_waggle(directory, "log", "--limit", "0").stdout.count("\n")
    for args in (["join"], ["publish", "--text", "x"], ["task", "add", "one"]):
        for free in (8, 32, 48, 64):
            ballast = fill_disk(disk)
            os.truncate(ballast, os.path.getsize(ballast) - free * 1024)
            completed = run_waggle(directory, *args)
            os.remove(ballast)
            after = run_waggle(directory, "log", "--limit", "0").stdout.count("\n")
            was_appended = after > before
            before = after
            assert was_appended == (completed.returncode in {0, 8}), completed
            assert was_appended == ("nothing was appended" not in completed.stderr), completed
            assert ("the change was recorded as" in completed.stderr) == (
                completed.returncode == 8
            ), completed
    tally["nearly full disks: writing"] += 1


@pytest.mark.parametrize("phase", CRASH_POINTS[:-1])
def test_commit_on_full_disk_can_be_retried(phase: str, disk: str, tally: Counter[str]) -> None:
    directory = create_store(f"{disk}/repository")
    with open_space(directory) as space:
        acked = {"first": space.append(make_draft("first"), ANN).id}
        space.commit_journal()
        acked["second"] = space.append(make_draft("second"), ANN).id
        filled: list[str] = []
        space.runtime.on_crash_point = _run_at_phase(phase, lambda: filled.append(fill_disk(disk)))
        try:
            space.commit_journal()
        except WaggleError as error:
            assert error.code == "environment", f"{error.code}: {error}"  # noqa: PT017 - it may also succeed
            tally["full disks: commit refused"] += 1
        space.runtime.on_crash_point = lambda _phase: None
        assert filled, f"{phase} was not reached"
        os.remove(filled[0])
    verify_recovery(directory, [acked], tally)
    tally["full disks: committing"] += 1


def _run_at_phase(phase: str, action: Callable[[], None]) -> Callable[[str], None]:
    return lambda current_phase: action() if current_phase == phase else None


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
