"""Copies of the project inside its own tree: linked worktrees and clones.

Clients run their subagents in such copies, for example in `.claude/worktrees/x`. Their files
duplicate the project, so they do not count as work. Commits made there are found by branch.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator

from waggle.base.git.subprocess_git import Git
from waggle.isolation.worktree import agent_home

_WORKTREES = "worktrees"
_BYTES_MAX = 4096


def find_nested_worktrees(git_dir: str, root: str) -> Iterator[str]:
    """Yield the paths below `root` of the linked worktrees of the repository `git_dir`.

    In a sandbox they were created under a different path, so they are located by path suffix.
    """
    names: list[str] = []
    with contextlib.suppress(OSError):  # no worktree was ever added
        names = sorted(os.listdir(os.path.join(git_dir, _WORKTREES)))
    for name in names:
        recorded_path = (
            agent_home.read_file_start(git_dir, f"{_WORKTREES}/{name}/gitdir", _BYTES_MAX) or b""
        )
        parts = os.fsdecode(recorded_path).strip().split("/")[:-1]
        suffixes = (
            "/".join(parts[n:]) for n in range(len(parts)) if parts[n] not in {"", ".", ".."}
        )
        worktree_path = next(
            (path for path in suffixes if _is_linked_worktree(root, path, name)), None
        )
        if worktree_path is not None:
            yield worktree_path


def _is_linked_worktree(root: str, path: str, name: str) -> bool:
    link = agent_home.read_file_start(root, f"{path}/.git", _BYTES_MAX) or b""
    return os.fsdecode(link).strip().endswith(f"/{_WORKTREES}/{name}")


def is_project_clone(git: Git, root: str, path: str) -> bool:
    """Return whether the repository at `path` started from a commit that the project has."""
    reflog = (
        agent_home.read_file_start(root, os.path.join(path, ".git/logs/HEAD"), _BYTES_MAX) or b""
    )
    fields = reflog.decode(errors="replace").split(" ", 2)
    if len(fields) < 3 or not fields[1].isalnum():
        return False
    return not git.run_with_status(
        "cat-file", "-e", f"{fields[1]}^{{commit}}", ok_statuses=(0, 1, 128)
    )[0]
