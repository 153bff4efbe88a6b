"""`task take --exclusive` gives a task to one agent, even on devices that have not synced."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from tests.conftest import rebind_key_to_journal
from tests.support.race.workspace import Workspace

TAKEN, INVALID = 13, 2
TITLES = ("first", "second")


@pytest.fixture
def other_clone(workspace: Workspace) -> Path:
    """Return a second device's clone that has two tasks and a project ledger."""
    hub, other = workspace.directory / "hub.git", workspace.directory / "other"
    workspace.git("init", "-q", "--bare", "-b", "main", str(hub))
    workspace.git("remote", "add", "origin", str(hub))
    workspace.git("push", "-q", "origin", "main")
    workspace.git("clone", "-q", str(hub), str(other))
    workspace.json("init", "--remote", "origin")
    workspace.json("init", "--remote", "origin", cwd=other)
    workspace.json("ledger", "init")
    for title in TITLES:
        workspace.json("task", "add", title)
    workspace.json("sync")
    workspace.json("sync", cwd=other)
    return other


def take_exclusive(
    workspace: Workspace, *arguments: str, cwd: Path | None = None, status: int = 0
) -> str:
    taken = workspace.json("task", "take", *arguments, "--exclusive", cwd=cwd, status=status)
    assert taken["claimed"] is taken["exclusive"] is (status == 0)
    return str(taken["task"]["id"])


def test_other_device_skips_exclusively_claimed_task(
    workspace: Workspace, other_clone: Path
) -> None:
    first = take_exclusive(workspace)
    assert take_exclusive(workspace, first, cwd=other_clone, status=TAKEN) == first
    assert take_exclusive(workspace, cwd=other_clone) != first
    assert take_exclusive(workspace, "--as", "eve", cwd=other_clone, status=TAKEN) == first


def test_exclusive_claim_holds_between_agents_on_one_device(
    workspace: Workspace, other_clone: Path
) -> None:
    first = take_exclusive(workspace, "--as", "ann")
    assert take_exclusive(workspace, first, "--as", "bob", status=TAKEN) == first
    assert take_exclusive(workspace, first, "--as", "ann") == first
    workspace.json("task", "done", first, "--as", "ann")
    assert (
        workspace.expect_error("task", "take", first, "--exclusive", cwd=other_clone)[0] == INVALID
    )


def test_finished_task_cannot_be_taken_by_unsynced_device(
    workspace: Workspace, other_clone: Path
) -> None:
    first = take_exclusive(workspace)
    workspace.json("task", "done", first)
    status, error = workspace.expect_error("task", "take", first, "--exclusive", cwd=other_clone)
    assert (status, error["happened"]) == (INVALID, "no")
    assert "has already completed it" in error["message"]
    assert take_exclusive(workspace, cwd=other_clone) != first
    # After syncing, the other device can reopen the task and take it.
    workspace.json("sync")
    workspace.json("sync", cwd=other_clone)
    workspace.json("task", "edit", first, "--state", "open", cwd=other_clone)
    assert take_exclusive(workspace, first, cwd=other_clone) == first


def test_released_task_can_be_taken_by_another_device(
    workspace: Workspace, other_clone: Path
) -> None:
    first = take_exclusive(workspace)
    workspace.json("task", "release", first)
    assert take_exclusive(workspace, first, cwd=other_clone) == first


def test_devices_order_equal_tasks_differently(workspace: Workspace, other_clone: Path) -> None:
    """Otherwise ten agents that start together would all pick the same task."""
    for n in range(8):
        workspace.json("task", "add", f"equal {n}")
    urgent = workspace.json("task", "add", "urgent", "--priority", "1")["task"]["id"]
    workspace.json("sync")
    workspace.json("sync", cwd=other_clone)
    here, there = (list_ready_tasks(workspace, cwd) for cwd in (workspace.repo_root, other_clone))
    assert here[0] == there[0] == urgent[:8]
    assert here != there
    assert workspace.json("task", "take", cwd=other_clone)["task"]["id"] == urgent
    assert workspace.json("task", "take", cwd=other_clone)["task"]["id"].startswith(there[1])


def list_ready_tasks(workspace: Workspace, cwd: Path) -> list[str]:
    """Return the tasks that `prime` offers to an agent, in order."""
    sections = workspace.json("prime", cwd=cwd)["sections"]
    lines = next(section["lines"] for section in sections if section["name"] == "ready to take")
    return [line[:8] for line in lines]


def test_copied_store_does_not_inherit_claims(workspace: Workspace, other_clone: Path) -> None:
    copy = workspace.directory / "copy"
    shutil.copytree(other_clone, copy)
    rebind_key_to_journal(str(copy / ".git" / "waggle"))
    first = take_exclusive(workspace, cwd=other_clone)
    assert take_exclusive(workspace, first, cwd=copy, status=TAKEN) == first
    assert take_exclusive(workspace, cwd=copy) != first
    assert take_exclusive(workspace, first, cwd=other_clone) == first, "the holder renews the claim"
