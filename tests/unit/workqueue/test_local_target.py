"""Moving a local target moves that branch and its checkout, and no other."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from tests.conftest import git

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.workqueue.integration.target import Target, move_target


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_target_in_a_linked_worktree_moves(tmp_path: Path, *, is_deleted: bool) -> None:
    git(tmp_path, "init", "-q", "-b", "other")
    git(tmp_path, "commit", "-q", "--allow-empty", "-m", "base")
    base = git(tmp_path, "rev-parse", "HEAD")
    git(tmp_path, "worktree", "add", "-q", "-b", "main", "linked")
    blob = git(tmp_path, "hash-object", "-w", "--stdin", data=b"new")
    tree = git(tmp_path, "mktree", data=f"100644 blob {blob}\ta\n".encode())
    tip = git(tmp_path, "commit-tree", "-p", base, "-m", "tip", tree)
    repository = find_repository(str(tmp_path), {})
    target = Target(name="main", remote=None, ref="refs/heads/main", commit=base)
    if is_deleted:
        shutil.rmtree(tmp_path / "linked")
        with pytest.raises(WaggleError, match="git worktree prune"):
            move_target(repository, target, tip, os.environ)
        git(tmp_path, "worktree", "prune")

    move_target(repository, target, tip, os.environ)

    assert git(tmp_path, "rev-parse", "main", "other").split() == [tip, base]
    assert (tmp_path / "linked/a").exists() != is_deleted
    assert not (tmp_path / "a").exists()
