"""Git-ignored files that a run created or changed, which no candidate includes.

Tools fill ignored directories with dependencies, caches and build output. Directories that are
marked as such or have a well-known name are not an agent's work. Neither are the files that the
project's tests generate on the base: `write_test_artifact_patterns` records those, and
`list_ignored_paths_changed_by_run` leaves them out.
"""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Iterator, Sequence

import msgspec

from waggle.base.git.locate import Repository
from waggle.base.git.lookups import list_submodules
from waggle.base.utils.files import iter_parent_dirs, read_cache_file, write_private_file
from waggle.isolation.sandbox import mounts
from waggle.isolation.sandbox.file_trees import list_available_names
from waggle.isolation.sandbox.symlinks import is_package_environment
from waggle.isolation.worktree import capture
from waggle.isolation.worktree.run_dirs import ANSWER_COPIES_DIR, TreeGit, Worktree

GENERATED_DIRS = mounts.EXCLUDED_CACHES | {
    ".git", ".cache", ".eggs", ".gradle", ".hypothesis", ".next", ".nox", ".nyc_output", ".tox",
    ".turbo", "htmlcov", ANSWER_COPIES_DIR,
}  # fmt: skip
"""Directories that tools generate, besides environments and those with a CACHEDIR.TAG.

See https://bford.info/cachedir/.
"""
ARTIFACT_SUFFIXES = (
    *mounts.OBJECT_FILE_SUFFIXES,
    ".pyc",
    ".pyo",
    ".swp",
    ".tsbuildinfo",
    ".DS_Store",
    ".coverage",
)
_FilePattern = tuple[str, str]
"""A directory and a file name suffix."""


def list_ignored_paths_changed_by_run(
    repository: Repository, tree: Worktree, artifact_lists: Sequence[str] = ()
) -> list[str]:
    """Return the ignored paths that a run created or changed, except those that tools generate.

    `artifact_lists` are files written by `write_test_artifact_patterns`.
    """
    patterns = {
        tuple(pattern)
        for path in artifact_lists
        for pattern in read_cache_file(path, list[_FilePattern]) or ()
    }
    changed = set(
        _iter_changed_ignored_files(repository, tree)
    )  # git may list a directory and its files
    return sorted(path for path in changed if not patterns & set(_iter_file_patterns(path)))


def write_test_artifact_patterns(repository: Repository, tree: Worktree, path: str) -> None:
    """Write to `path` the patterns of the ignored files that tests generated in `tree`."""
    patterns = {
        next(_iter_file_patterns(changed_path))
        for changed_path in _iter_changed_ignored_files(repository, tree)
    }
    write_private_file(path, msgspec.json.encode(sorted(patterns)).decode())


def _iter_file_patterns(path: str) -> Iterator[_FilePattern]:
    """Yield the pattern of `path`, then the same suffix in each parent directory.

    In the repository root, which holds all kinds of files, the whole name must match. Digits are
    normalized because they differ between runs.
    """
    directory, name = os.path.split(path)
    suffix = re.sub(r"\d+", "0", (os.path.splitext(name)[1] if directory else "") or name)
    yield directory, suffix
    for parent in iter_parent_dirs(directory):
        yield parent, suffix


def _iter_changed_ignored_files(repository: Repository, tree: Worktree) -> Iterator[str]:
    """Yield the ignored files that have changed since the run was provisioned."""
    args = ("ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z")
    git = TreeGit(repository, tree)
    is_generated = functools.cache(
        lambda directory: is_generated_dir(os.path.join(tree.tree, directory))
    )
    rows = {os.fsdecode(row).rstrip("/") for row in git.run(*args).split(b"\0") if row}
    ignored_paths = [row for row in rows if not any(map(is_generated, iter_parent_dirs(row)))]
    mounted = set((mounts.read_provisions(tree) or mounts.Provisions()).mounts) - set(
        list_submodules(git)
    )
    user_root = repository.work_tree or os.devnull
    for root, paths in (
        (tree.tree, ignored_paths),
        (mounts.get_overlay_upper_dir(tree, "tree"), sorted(mounted)),
    ):
        for path in paths:
            yield from _walk_changed_files(
                root, path, user_root, mounts.get_provisioned_time_ns(tree)
            )


def _walk_changed_files(root: str, path: str, user_root: str, since_ns: int) -> Iterator[str]:
    """Yield the changed files at or below `path`."""
    run_path, user_path = os.path.join(root, path), os.path.join(user_root, path)
    if os.path.isdir(run_path) and not os.path.islink(run_path):
        if not (is_generated_dir(run_path) or is_generated_dir(user_path)):
            for name in list_available_names(run_path):
                yield from _walk_changed_files(root, os.path.join(path, name), user_root, since_ns)
    elif _was_written_since(run_path, since_ns) and not capture.are_files_equal(
        run_path, user_path
    ):
        yield path


def _was_written_since(path: str, since_ns: int) -> bool:
    """Return whether `path` was written after `since_ns` and is no build artifact or whiteout."""
    is_file = os.path.isfile(path) or os.path.islink(path)
    return (
        is_file and not path.endswith(ARTIFACT_SUFFIXES) and os.lstat(path).st_ctime_ns > since_ns
    )


def is_generated_dir(directory: str) -> bool:
    """Return whether `directory` holds dependencies, a cache or marked build output."""
    name = os.path.basename(directory)
    is_cache = os.path.exists(os.path.join(directory, "CACHEDIR.TAG"))
    is_known = (
        name in GENERATED_DIRS
        or name.endswith(".egg-info")
        or name.startswith(capture.CLIENT_ARTIFACT_PREFIXES)
    )
    return is_known or is_cache or is_package_environment(directory)
