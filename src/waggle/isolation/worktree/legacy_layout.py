"""Migrating the run directories of earlier versions, so that the work in them is not lost.

RUN, RUN.ready       the first versions: RUN is a linked worktree of the user's repository
RUN/tree, RUN/whole  later versions: the current layout, but without the file `laid`
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Sequence
from functools import partial

from waggle.base.git.locate import Repository
from waggle.base.utils.files import remove_if_present
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.run_dirs import TreeGit, Worktree


def is_legacy_run_dir(directory: str) -> bool:
    """Return whether `directory` is a complete run directory of an earlier version."""
    initial_index = Worktree(run_dir=directory, base="").initial_index_path
    return any(map(os.path.exists, (f"{directory}.ready", f"{directory}/whole"))) and not (
        os.path.exists(initial_index)
    )


def migrate_run_dir(repository: Repository, directory: str, base: str) -> None:
    """Convert a run directory to the current layout, keeping all of its agent's files.

    No process may be using it. The old directory stays intact until the last step, so an
    interrupted migration can simply be repeated.
    """
    backup_dir = f"{directory}.earlier"
    if os.path.isdir(backup_dir) and not os.path.exists(directory):
        os.rename(backup_dir, directory)
    if os.path.exists(f"{directory}.ready"):
        run_dirs.remove_run_dir(f"{directory}.new")
        new_worktree = run_dirs.create_worktree(repository, f"{directory}.new", base)
        for name in os.listdir(new_worktree.tree):
            if name != ".git":
                remove_path(repository, os.path.join(new_worktree.tree, name))
        ignore = partial(_list_uncopyable, directory)
        shutil.copytree(
            directory, new_worktree.tree, symlinks=True, dirs_exist_ok=True, ignore=ignore
        )
        _unregister_worktree(repository, directory)
        os.rename(directory, backup_dir)
        os.rename(new_worktree.run_dir, directory)
        os.remove(f"{directory}.ready")
        run_dirs.remove_run_dir(backup_dir)
        return
    tree = Worktree(run_dir=directory, base=base)
    remove_if_present(tree.index)
    TreeGit(repository, tree).run("read-tree", "--reset", base)
    os.rename(tree.index, tree.initial_index_path)


def _list_uncopyable(run_dir: str, directory: str, names: Sequence[str]) -> list[str]:
    """Return the `names` to skip: the tree's own `.git`, and pipes, sockets and devices."""
    paths = [os.path.join(directory, name) for name in names]
    type_checks = os.path.islink, os.path.isfile, os.path.isdir
    return [
        os.path.basename(path)
        for path in paths
        if path == os.path.join(run_dir, ".git")
        or not any(has_type(path) for has_type in type_checks)
    ]


def remove_path(repository: Repository, path: str) -> None:
    """Remove the file, directory or registered git worktree at `path`."""
    if os.path.islink(path) or not os.path.isdir(path):
        os.remove(path)
        return
    _unregister_worktree(repository, path)
    run_dirs.remove_run_dir(path)


def _unregister_worktree(repository: Repository, path: str) -> None:
    """Remove the worktree at `path` from the user's repository's list of worktrees."""
    admin_dir = os.path.join(repository.common_dir, "worktrees")
    for name in os.listdir(admin_dir) if os.path.isdir(admin_dir) else ():
        # Git prunes incomplete entries itself.
        with (
            contextlib.suppress(OSError),
            open(os.path.join(admin_dir, name, "gitdir"), "rb") as file,
        ):
            if os.fsdecode(file.read()).strip() == os.path.join(path, ".git"):
                run_dirs.remove_run_dir(os.path.join(admin_dir, name))
