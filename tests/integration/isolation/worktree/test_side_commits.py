from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

from waggle.agents.runs import side_commits
from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.worktree import capture, run_dirs


@pytest.mark.parametrize(
    ("script", "expected_paths"),
    [
        ("git switch -qc mine; {work}; git commit -qam x; git switch -q main", ["a.txt", "b.txt"]),
        ("{work}; git commit -qam x; git reset -q --hard HEAD~1", []),
        ("git switch -qc mine; {work}; git commit -qam x", ["a.txt", "b.txt"]),
        ("rm -rf .git; {work}", ["a.txt", "b.txt"]),
        ("rm -rf .git", []),
        ("git switch -qc mine", []),
        ("{work}; git stash -q", ["a.txt", "b.txt"]),
        (
            "{work}; git stash -q; git repack -adlq; rm -rf .git/objects/??",
            ["a.txt", "b.txt"],
        ),
        (
            "git switch -q --detach; {work}; git commit -qam x; git switch -q main",
            ["a.txt", "b.txt"],
        ),
    ],
)
def test_abandoned_commits_are_captured(
    tmp_path: Path, script: str, expected_paths: list[str]
) -> None:
    host = Host(tmp_path, as_root=True)
    host.commit({"b.txt": "one\n"})
    work = "echo two > a.txt; git rm -q b.txt || rm b.txt"
    host.run(script.format(work=work), network=True)
    repository = find_repository(str(host.repo_root), {})
    tree = run_dirs.reopen_worktree(str(host.runs_dir / "one"), host.base)
    assert tree is not None
    sandbox = backend.select_sandbox(
        repository, str(host.runs_dir), SandboxPolicy(), {**os.environ, **host.env}
    )
    side_commits.restore_newest_side_commit(repository, sandbox, tree)
    after = capture.capture_tree(repository, tree)
    assert host.git("diff", "--name-only", host.base, after).split() == expected_paths
    assert host.git("branch", "--list").split() == ["*", "main"]
