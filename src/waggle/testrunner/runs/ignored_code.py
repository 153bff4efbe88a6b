"""Find the code that git does not track, and tell the project's own from installed packages."""

from __future__ import annotations

import glob
import os
from collections.abc import Iterable, Iterator

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.isolation.sandbox import mounts
from waggle.isolation.sandbox.ignored_files import is_generated_dir
from waggle.isolation.sandbox.symlinks import is_package_environment
from waggle.isolation.worktree.hooks import find_commit_hooks
from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.testrunner.ecosystems.build_output import (
    COMPILED_SUFFIXES,
    HIDDEN_PACKAGE_GLOBS,
    LOCAL_FILES,
    TOOL_DIRS,
    holds_installed_packages,
)
from waggle.testrunner.runs.reads import has_source_suffix


class IgnoredCode(Struct, frozen=True, kw_only=True):
    """The untracked paths with code that runs get from the user's checkout."""

    own: tuple[str, ...]
    """Those that may have been generated or built from the project's files."""
    environments: tuple[str, ...]
    """Installed packages. An install can generate code into them too."""


def find_ignored_code(repository: Repository) -> IgnoredCode:
    """Return the ignored code in the working tree of `repository`."""
    root = repository.work_tree or os.devnull
    hooks_dir = find_commit_hooks(repository).checkout_path
    own, environments = [], []
    for path in mounts.list_provisionable_paths(repository):
        if is_package_environment(os.path.join(root, path)):
            environments.append(path)
        elif may_be_generated(root, path) and not _holds_only_hooks(root, path, hooks_dir):
            own.append(path)
    return IgnoredCode(own=tuple(own), environments=tuple(environments))


def _holds_only_hooks(root: str, path: str, hooks_dir: str | None) -> bool:
    """Return whether all code in `path` is in `hooks_dir`, which a tool such as husky fills."""
    return all(os.path.dirname(file) == hooks_dir for file in iter_output_files(root, path))


def may_be_generated(root: str, path: str) -> bool:
    """Return whether the untracked `path` below `root` has code, and is no cache or submodule."""
    full_path = os.path.join(root, path)
    if os.path.basename(path) in LOCAL_FILES or is_generated_dir(full_path):
        return False
    return not os.path.exists(f"{full_path}/.git") and any(iter_output_files(root, path))


def list_hidden_packages(root: str, tracked: Iterable[str]) -> list[str]:
    """Return what is among the packages of the `tracked` manifests, but came from no registry."""
    manifests = (path for path in tracked if f"/{path}".endswith("/package.json"))
    return [
        path
        for directory in map(os.path.dirname, manifests)
        for pattern in HIDDEN_PACKAGE_GLOBS
        for path in glob.glob(os.path.join(glob.escape(directory), pattern), root_dir=root)
        if not os.path.basename(path).startswith(TOOL_DIRS)
    ]


def iter_output_files(root: str, output: str) -> Iterator[str]:
    """Yield the code in `output`, which `FileReads` names, in the working tree at `root`."""
    return filter(is_code, iter_own_files(root, output))


def iter_own_files(
    root: str, start: str, tracked: frozenset[str] = frozenset(), own_dirs: Iterable[str] = ()
) -> Iterator[str]:
    """Yield the files at or below `start` in the directory `root`, as paths relative to `root`.

    Outside `own_dirs`, it omits installed packages, caches, test data and the submodules in
    `tracked`.
    """
    top, kept = os.path.join(root, start), {"", *own_dirs}
    if start and os.path.realpath(top) != os.path.join(os.path.realpath(root), start):
        return
    if os.path.isfile(top):
        yield start
    for parent, subdirs, names in os.walk(top):
        directory = parent[len(root) :].strip("/")
        if directory not in kept and (
            directory in tracked
            or os.path.basename(directory) in {".git", *mounts.EXCLUDED_CACHES}
            or holds_installed_packages(directory, [*subdirs, *names])
            or (os.path.dirname(directory) in kept and is_test_path(f"{directory}/any"))
        ):
            subdirs.clear()
        else:
            prefix = os.path.join(directory, "")
            yield from (prefix + name for name in names)


def is_code(path: str) -> bool:
    """Return whether `path` is named like source code or compiled code."""
    return has_source_suffix(path) or path.endswith(COMPILED_SUFFIXES)
