"""Unpushed commits under a candidate stay on their device unless the user allows the push."""

from __future__ import annotations

import os
import pty
import subprocess
import sys
from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.race.workspace import FIX, Workspace

PRIVATE = "a draft that nobody has asked for"


@pytest.fixture
def clone(workspace: Workspace, tmp_path: Path) -> Path:
    """Publish a candidate on an unpushed commit, and return a second device's clone."""
    git(tmp_path, "init", "-q", "--bare", "hub.git")
    workspace.git("remote", "add", "origin", str(tmp_path / "hub.git"))
    workspace.git("push", "-q", "-u", "origin", "main")
    git(tmp_path, "clone", "-q", "-b", "main", "hub.git", "second")
    workspace.json("init", "--remote", "origin")
    workspace.json("init", "--remote", "origin", cwd=tmp_path / "second")
    workspace.commit({"private.txt": PRIVATE})
    publish(workspace, FIX)
    return tmp_path / "second"


def publish(workspace: Workspace, text: str) -> str:
    """Publish a candidate with `text` in calc.py, then restore the working tree."""
    task = workspace.json("task", "add", "fix it")["task"]["id"]
    workspace.write({"calc.py": text})
    workspace.json("publish", task)
    workspace.git("checkout", "-q", ".")
    return str(task)


def remote_has_private_file(clone: Path) -> bool:
    """Return whether the remote has the private file's blob, by any route."""
    hub = clone.parent / "hub.git"
    blob = git(hub, "hash-object", "--stdin", data=PRIVATE.encode())
    return "missing" not in git(hub, "cat-file", "--batch-check", data=blob.encode())


def test_entries_are_synced_but_unpushed_commits_are_not(workspace: Workspace, clone: Path) -> None:
    result = workspace.waggle("sync")
    assert result.status == 0
    assert "not sent. 1 candidate is based on a commit (" in result.out
    assert "waggle sync --unpushed" in result.out
    assert not remote_has_private_file(clone)
    assert workspace.json("status")["unpushed"] == 1
    assert "not sent: 1 candidate" in workspace.waggle("doctor").out
    again = workspace.waggle("sync").out
    assert "not sent" in again

    workspace.json("sync", cwd=clone)
    assert len(workspace.json("show", cwd=clone)["candidates"]) == 1, (
        "the entry for the candidate is synced"
    )
    for command in ("diff", "apply"):
        status, error = workspace.expect_error(command, cwd=clone)
        assert (status, error["code"]) == (3, "not_found")
        assert "waggle sync --unpushed" in error["next"]
    assert workspace.waggle("verify", cwd=clone).status == 0
    assert workspace.waggle("verify").status == 0


def test_missing_base_commit_error_explains_how_to_fetch_it(
    workspace: Workspace, clone: Path
) -> None:
    workspace.json("sync")
    workspace.json("sync", cwd=clone)
    (clone / "calc.py").write_text(FIX)
    base = workspace.git("rev-parse", "HEAD")
    for arguments in (["publish"], ["publish", "--commit", "HEAD"], ["checkpoint"]):
        status, error = workspace.expect_error(*arguments, cwd=clone)
        assert (status, error["code"]) == (3, "not_found")
        assert f"git fetch origin {base}" in error["next"]
    workspace.git("push", "-q")
    git(clone, "fetch", "-q", "origin", base)
    assert workspace.json("publish", cwd=clone)["candidate"]


def test_pushing_the_base_releases_the_candidate(workspace: Workspace, clone: Path) -> None:
    workspace.json("sync")
    workspace.git("gc", "-q", "--prune=now")
    workspace.git("push", "-q")
    assert "not sent" not in workspace.waggle("sync").out
    assert workspace.json("status")["unpushed"] == 0
    workspace.json("sync", cwd=clone)
    assert "+" in workspace.waggle("diff", cwd=clone).out
    assert workspace.waggle("verify", cwd=clone).status == 0
    committed = workspace.json("sync")["spaces"][0]["report"]["sealed"]
    assert committed == 0, "it is sent only once"


def test_pushed_commit_is_recognized_without_tracking_refs(
    workspace: Workspace, clone: Path
) -> None:
    """Bare clones with worktrees and many CI checkouts have no remote-tracking refs."""
    workspace.git("push", "-q")
    workspace.git("config", "--unset", "remote.origin.fetch")
    workspace.git("update-ref", "-d", "refs/remotes/origin/main")
    publish(workspace, f"{FIX}\n")
    assert workspace.json("sync")["spaces"][0]["waiting"] is None
    assert workspace.json("status")["unpushed"] == 0
    workspace.json("sync", cwd=clone)
    assert "+" in workspace.waggle("diff", cwd=clone).out


def test_unpushed_option_syncs_the_commits(workspace: Workspace, clone: Path) -> None:
    workspace.json("sync", "--unpushed")
    assert remote_has_private_file(clone)
    workspace.json("sync", cwd=clone)
    workspace.json("apply", cwd=clone)
    assert (clone / "calc.py").read_text() == FIX
    publish(workspace, f"{FIX}\n")
    assert workspace.json("sync")["spaces"][0]["waiting"] is None, (
        "its base commit has been pushed by now"
    )


def test_unpushed_setting_always_syncs_the_commits(workspace: Workspace, clone: Path) -> None:
    settings = workspace.repo_root / ".git/waggle/config.toml"
    text = settings.read_text()
    settings.write_text(text.replace('unpushed = "hold"', 'unpushed = "publish"'))
    assert workspace.json("sync")["spaces"][0]["waiting"] is None
    assert remote_has_private_file(clone)


@pytest.mark.parametrize("answer", ["y", "n"])
def test_sync_asks_on_a_terminal(workspace: Workspace, clone: Path, answer: str) -> None:
    terminal, inside = pty.openpty()
    process = subprocess.Popen(
        [sys.executable, "-m", "waggle", "sync"],
        cwd=workspace.repo_root,
        env=workspace.env,
        stdin=inside,
        stdout=subprocess.DEVNULL,
        stderr=inside,
    )
    os.close(inside)
    os.write(terminal, f"{answer}\n".encode())
    assert process.wait() == 0
    shown = os.read(terminal, 65536).decode()
    os.close(terminal)
    assert "1 candidate is based on a commit (" in shown
    assert remote_has_private_file(clone) == (answer == "y")


def test_candidate_on_pushed_commit_is_synced_immediately(
    workspace: Workspace, clone: Path
) -> None:
    workspace.git("reset", "-q", "--hard", "origin/main")
    publish(workspace, f"{FIX}\n")
    assert workspace.json("sync")["spaces"][0]["waiting"]["results"] == 1, (
        "the other candidate is withheld"
    )
    workspace.json("sync", cwd=clone)
    assert "+" in workspace.waggle("diff", cwd=clone).out
    assert not remote_has_private_file(clone)


def test_releasing_quarantined_candidate_does_not_push_its_base(
    workspace: Workspace, clone: Path
) -> None:
    workspace.json("task", "add", "fix it")
    workspace.write({"calc.py": f'{FIX}\npassword = "correct-horse-7-battery"\n'})
    status, error = workspace.expect_error("publish")
    assert (status, error["code"]) == (5, "held"), "a possible secret is withheld for the operator"
    workspace.json("release", error["next"].split("`")[1].split()[-1])
    assert workspace.json("sync")["spaces"][0]["waiting"]["results"] == 2
    assert not remote_has_private_file(clone)
