"""On a full disk, errors are definite, nothing is corrupted, and work resumes afterwards."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable

import pytest
from tests.support.crash.disks import fill_disk
from tests.support.crash.harness import create_store, open_space, verify_recovery
from tests.support.crash.small_disks import ANN, disk, make_draft, run_waggle

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.commit import CRASH_POINTS

__all__ = ["disk"]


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
            assert was_appended == ("nothing was recorded" not in completed.stderr), completed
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
