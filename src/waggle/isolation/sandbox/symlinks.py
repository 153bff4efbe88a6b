"""Symlinks from the user's working tree to packages or to files in another worktree.

People who use several worktrees often install once and link to that. In a run, such a link becomes
the directory itself, and the other worktree's path leads to the run's own, so that references to it
resolve to the candidate.
"""

from __future__ import annotations

import os

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository, find_repository


def is_package_environment(path: str) -> bool:
    """Return whether `path` is a directory of installed packages."""
    is_python = os.path.exists(os.path.join(path, "pyvenv.cfg"))
    return is_python or os.path.basename(path) == "node_modules"


def resolve_provisioned_link(repository: Repository, path: str) -> str | None:
    """Return the target of the symlink at `path` if runs get that target, otherwise None.

    Other symlinks may lead to any of the user's files, so they require `--readable`.
    """
    repo_root = os.path.realpath(repository.work_tree or os.devnull)
    link_path = os.path.join(repo_root, path)
    real = os.path.realpath(link_path)
    if (
        not os.path.islink(link_path)
        or not os.path.exists(real)
        or f"{real}/".startswith(f"{repo_root}/")
    ):
        return None
    return (
        real
        if is_package_environment(link_path) or find_containing_worktree(repository, real)
        else None
    )


def find_containing_worktree(repository: Repository, path: str) -> str | None:
    """Return the root of the worktree of `repository` that contains `path`, or None."""
    try:
        containing = find_repository(os.path.dirname(path), {})
    except WaggleError:  # not in a repository
        return None
    is_same = os.path.realpath(containing.common_dir) == os.path.realpath(repository.common_dir)
    is_store = f"{path}/".startswith(f"{os.path.realpath(repository.common_dir)}/")
    if not is_same or is_store or containing.work_tree is None:
        return None
    # Bazel builds in a directory of links to everything in the project, including its .git. A run
    # that was led from there to its own tree would replace its files with those links.
    if os.path.islink(os.path.join(containing.work_tree, ".git")):
        return None
    return os.path.realpath(containing.work_tree)
