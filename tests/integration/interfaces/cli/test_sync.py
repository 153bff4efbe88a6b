"""`waggle sync` with several spaces, each of which is synced or skipped independently."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from tests.conftest import git
from tests.support.race.workspace import Workspace


@pytest.fixture
def clone(workspace: Workspace, tmp_path: Path) -> Path:
    """Add a bare remote and return a second device's clone of it."""
    git(tmp_path, "init", "-q", "--bare", "hub.git")
    workspace.git("remote", "add", "origin", str(tmp_path / "hub.git"))
    workspace.git("push", "-q", "origin", "main")
    workspace.json("init", "--remote", "origin")
    git(tmp_path, "clone", "-q", str(tmp_path / "hub.git"), "second")
    workspace.json("init", "--remote", "origin", cwd=tmp_path / "second")
    return tmp_path / "second"


def list_synced_spaces(synced: dict[str, Any]) -> list[str]:
    return [item["report"]["space"] for item in synced["spaces"]]


def list_titles(workspace: Workspace, cwd: Path, space: str) -> list[str]:
    shown = workspace.json("tasks", "--space", space, cwd=cwd)["tasks"]
    return [task["title"] for task in shown]


def test_sync_covers_every_local_space(workspace: Workspace, clone: Path) -> None:
    workspace.json("task", "add", "write")
    workspace.json("task", "add", "read", "--space", "reviews")
    assert list_synced_spaces(workspace.json("sync")) == ["main", "reviews"]
    assert list_synced_spaces(workspace.json("sync", cwd=clone)) == ["main"], (
        "the reviews space has not been fetched yet"
    )
    assert list_titles(workspace, clone, "reviews") == []
    assert list_synced_spaces(workspace.json("sync", "--space", "reviews", cwd=clone)) == [
        "reviews"
    ]
    assert list_titles(workspace, clone, "reviews") == ["read"]
    assert list_synced_spaces(workspace.json("sync", cwd=clone)) == ["main", "reviews"]


def test_spaces_setting_selects_synced_spaces(workspace: Workspace, clone: Path) -> None:
    workspace.json("task", "add", "read", "--space", "reviews")
    workspace.json("sync")
    settings = clone / ".git/waggle/config.toml"
    text = settings.read_text()
    settings.write_text(text.replace("spaces = []", 'spaces = ["reviews"]'))
    assert list_synced_spaces(workspace.json("sync", cwd=clone)) == ["reviews"]
    settings.write_text(text.replace("spaces = []", 'spaces = ["../reviews"]'))
    status, error = workspace.expect_error("sync", cwd=clone)
    assert (status, error["code"]) == (2, "invalid")
    assert "spaces: '../reviews'" in error["message"]


def test_unreachable_remote_is_tried_once_for_all_spaces(workspace: Workspace, clone: Path) -> None:
    workspace.json("task", "add", "read", "--space", "reviews")
    missing = str(clone / "nowhere.git")
    ran = workspace.waggle("sync", "origin", missing, "--json")
    assert ran.status == 11
    main, reviews = ran.object["spaces"]
    assert [remote["remote"] for remote in main["report"]["remotes"]] == ["origin", missing]
    assert [remote["remote"] for remote in reviews["report"]["remotes"]] == ["origin"]
    status, error = workspace.expect_error("sync", missing)
    assert (status, error["code"]) == (7, "unreachable")


def test_clones_that_push_to_a_fork_see_each_other(workspace: Workspace, clone: Path) -> None:
    """The clones fetch from the project and push to a fork, both by relative URLs."""
    hub = clone.parent / "hub.git"
    git(clone.parent, "clone", "-q", "--bare", str(hub), "fork.git")
    for work_tree in (workspace.repo_root, clone):
        git(work_tree, "remote", "set-url", "origin", "../hub.git")
        git(work_tree, "remote", "set-url", "--push", "origin", "../fork.git")
        workspace.choose_origin(work_tree)
        workspace.json("task", "add", work_tree.name, cwd=work_tree)
    for work_tree in (workspace.repo_root, clone, workspace.repo_root):
        (item,) = workspace.json("sync", cwd=work_tree)["spaces"]
        assert [(item["takes"], item["own"]) for item in item["report"]["remotes"]] == [
            (False, 0), (True, 1),
        ]  # fmt: skip
    assert list_titles(workspace, workspace.repo_root, "main") == list_titles(
        workspace, clone, "main"
    )
    assert len(list_titles(workspace, clone, "main")) == 2
    assert git(hub, "for-each-ref", "refs/waggle") == ""


def test_overwritten_log_ref_is_reported_and_repaired(workspace: Workspace, clone: Path) -> None:
    hub = clone.parent / "hub.git"
    workspace.json("task", "add", "here")
    workspace.json("sync")
    workspace.json("sync", cwd=clone)
    own = workspace.json("init")["replica"]
    git(hub, "update-ref", f"refs/waggle/main/{own}", "refs/heads/main")

    result = workspace.waggle("sync", cwd=clone)
    assert result.status == 11, "the other devices' logs could not be accepted"
    assert f"waggle members distrust {own[:8]}" in result.out
    result = workspace.waggle("doctor", cwd=clone)
    assert "has copies of devices' logs that fail verification" in result.out
    result = workspace.waggle("doctor", "--remote", "origin")
    assert (
        "replaced by something else\n         To restore the log there, run `waggle sync`"
        in result.out
    )
    hook = hub / "hooks" / "pre-receive"
    hook.write_text("#!/bin/sh\nexit 1\n")
    hook.chmod(0o755)
    assert workspace.waggle("sync").status == 11
    assert workspace.json("status")["remotes"][0]["own"] == 0, (
        "an unverified commit does not count as the log"
    )
    hook.unlink()

    workspace.json("sync")
    assert workspace.json("status")["remotes"][0]["own"] == 1
    assert "origin has all 1 of this device's committed entries" in workspace.waggle("doctor").out
    workspace.json("sync", cwd=clone)


def test_a_mirror_push_publishes_nothing_but_logs(workspace: Workspace, clone: Path) -> None:
    task = workspace.json("task", "add", "write")["task"]["id"]
    workspace.write({"draft.txt": "half done\n"})
    workspace.json("checkpoint", task)
    (name,) = workspace.git(
        "for-each-ref", "--format=%(refname)", "refs/waggle-checkpoint,*"
    ).split()
    # Use the ref name of an earlier version, which the next sync renames.
    workspace.git("update-ref", name.replace(",", "/"), name)
    workspace.git("update-ref", "-d", name)
    workspace.git("update-ref", "refs/waggle-remote/origin/main/x", "HEAD")
    workspace.json("sync")
    assert workspace.git("for-each-ref", "--format=%(refname)", "refs/waggle-checkpoint*") == name
    workspace.git("push", "-q", "--mirror", str(clone.parent / "hub.git"))
    published = git(clone.parent / "hub.git", "for-each-ref", "--format=%(refname)")
    ours = [ref for ref in published.split() if ref.startswith("refs/waggle")]
    assert [ref.rpartition("/")[0] for ref in ours] == ["refs/waggle/main"]
    listed = git(clone.parent / "hub.git", "rev-list", "--objects", "--all")
    assert "calc.py" in listed
    assert "draft.txt" not in listed
