"""The size of a commit is checked before anything walks it."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
from tests.support.race.workspace import TREE_BOMB_SCRIPT
from tests.support.sandbox.host import Host

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.isolation.worktree import commits


def test_missing_trees_are_counted_once_they_arrive(tmp_path: Path) -> None:
    host = Host(tmp_path, as_root=True)
    completed = subprocess.run(
        ["sh", "-c", TREE_BOMB_SCRIPT], cwd=host.repo_root, capture_output=True, check=True
    )
    nested, repository = completed.stdout.decode().strip(), find_repository(str(host.repo_root), {})
    subtree = host.git("rev-parse", f"{nested}:0")
    object_path = host.repo_root / ".git/objects" / subtree[:2] / subtree[2:]
    os.rename(object_path, tmp_path / "away")
    commits.enforce_changed_file_limit(repository, None, nested)
    os.rename(tmp_path / "away", object_path)
    with pytest.raises(WaggleError, match="more than"):
        commits.enforce_changed_file_limit(repository, None, nested)


class ScratchRepository:
    """A temporary repository. Calling it runs git."""

    def __init__(self, root: Path, *args: str) -> None:
        self.root = root
        self("init", "--quiet", *args)
        self.repository = find_repository(str(root), {})

    def __call__(self, *args: str) -> str:
        identity = ("-c", "user.name=a", "-c", "user.email=a@b.invalid")
        completed = subprocess.run(
            ["git", *identity, *args], cwd=self.root, capture_output=True, check=True
        )
        return completed.stdout.decode().strip()

    def commit(self) -> str:
        self("add", ".")
        self("commit", "--quiet", "-m", "x")
        return self("rev-parse", "HEAD")


def test_huge_file_is_measured_without_diffing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Diffing a 3 GB file that an agent left would take minutes at every checkpoint."""
    git = ScratchRepository(tmp_path)
    for name in ("grows", "goes", "small"):
        (tmp_path / name).write_text("a\n" * (1 if name == "small" else 5000))
    base = git.commit()
    (tmp_path / "grows").write_text("b\n" * 6000)
    (tmp_path / "goes").unlink()
    (tmp_path / "small").write_text("b\n")
    commit = git.commit()
    full_size = commits.measure_change_size(git.repository, base, commit)
    assert full_size == len(commits.build_contextless_diff(git.repository, base, commit))
    monkeypatch.setattr(commits, "DIFFED_BYTES_MAX", 1000)
    rest = commits.commit_with_paths_reverted(git.repository, base, commit, ["grows", "goes"])
    small = len(commits.build_contextless_diff(git.repository, base, rest))
    assert commits.measure_change_size(git.repository, base, commit) == small + 12_000 + 10_000


def test_paths_can_be_reverted_in_a_sha256_repository(tmp_path: Path) -> None:
    git = ScratchRepository(tmp_path, "--object-format=sha256")
    commit_ids = []
    for text in ("1", "2"):
        (tmp_path / "old").write_text(text)
        (tmp_path / f"new{text}").write_text(text)
        commit_ids.append(git.commit())
    base, commit = commit_ids
    slim = commits.commit_with_paths_reverted(git.repository, base, commit, ["old"])
    assert git("diff", "--name-only", base, slim) == "new2"
    both = commits.commit_with_paths_reverted(git.repository, base, commit, ["old", "new2"])
    assert commits.get_tree_id(git.repository, both)
