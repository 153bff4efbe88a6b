"""Capturing an agent's or the user's changes in a working tree, using the user's repository.

Everything that git does not ignore counts as work, except what waggle has provided and what
clients and test runners leave behind.
"""

from __future__ import annotations

import contextlib
import filecmp
import os
import re
import shutil
import tempfile
from collections.abc import Iterable, Iterator, Sequence

from waggle.base.git.locate import Repository, find_repository
from waggle.base.git.lookups import list_submodules
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import read_file, write_file
from waggle.isolation.clients import CLIENTS
from waggle.isolation.worktree import lfs, nested_repos, provided_files
from waggle.isolation.worktree.commits import (
    get_tree_id,
    list_file_changes,
    to_display_path,
    write_index_tree,
)
from waggle.isolation.worktree.index_spelling import stage_spelling_changes
from waggle.isolation.worktree.run_dirs import (
    TreeGit,
    Worktree,
    read_git_config,
    read_global_excludes,
)

CLIENT_ARTIFACT_PREFIXES = tuple(filter(None, (client.files.artifact_prefix for client in CLIENTS)))
TOOL_ARTIFACT_GLOBS = (
    *(f"**/{prefix}{rest}" for prefix in CLIENT_ARTIFACT_PREFIXES for rest in ("*", "*/**")),
    "**/__pycache__/**",
    "**/.pytest_cache/**",
    "**/.mypy_cache/**",
    "**/.ruff_cache/**",
)
"""Glob pathspecs for files that clients and test runners leave behind. They are not work."""
EXCLUDE_TOOL_ARTIFACTS = tuple(f":(exclude,glob){glob}" for glob in TOOL_ARTIFACT_GLOBS)
"""The same patterns as exclusions for `git add`."""
_ADDED_LINES = dict(item for client in CLIENTS for item in client.files.added_lines.items())
"""Files that a client modifies without being asked, with a pattern for the line that it adds."""
_PLACEHOLDER = b".waggle-placeholder"
_CACHED_ROOT_PATTERN = rb"TREE(?s:.{4})\0\d+ \d+\n"
"""What precedes the id that `git write-tree` would print in an index (gitformat-index(5))."""


def snapshot_work_tree(repository: Repository, base: str, run: Worktree | None = None) -> str:
    """Write the repository's own working tree as a git tree, without touching its index.

    As with `git commit --all`, the index determines what to leave out: paths that a sparse checkout
    omits and changes that the user hides from git. If `run` is given, its index and excludes are
    used instead of the user's.
    """
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        scratch = Worktree(run_dir=directory, base=base)
        index = run.index if run else os.path.join(repository.git_dir, "index")
        with contextlib.suppress(FileNotFoundError):  # nothing was ever staged
            shutil.copy2(index, scratch.index)  # git also uses the index's timestamp
        if run is None:
            write_file(scratch.excludes, read_global_excludes(read_git_config(repository)))
        else:
            shutil.copyfile(run.excludes, scratch.excludes)
            provided_files.copy_list(run.run_dir, directory)
        return capture_tree(repository, scratch, repository.work_tree, trust_index=run is None)


def capture_tree(
    repository: Repository,
    tree: Worktree,
    work_tree: str | None = None,
    *,
    trust_index: bool = False,
) -> str:
    """Return the tree ID of all files in `tree` that git does not ignore, even untracked ones.

    Submodules stay as they are in the base; see `find_changed_submodules`. If `work_tree` is given,
    that directory is read instead. With `trust_index`, the index decides how tracked paths are
    spelled, because a long-lived checkout keeps outdated spellings on a disk that ignores case.
    """
    git = TreeGit(repository, tree, work_tree)
    if not os.path.exists(tree.index):
        git.run("read-tree", tree.base)
    root = work_tree or tree.tree
    git_dir = repository.common_dir if work_tree else os.path.join(root, ".git")
    left_out = list(nested_repos.find_nested_worktrees(git_dir, root))
    already_staged = [] if trust_index else stage_spelling_changes(git, root, tree.base)
    if _flatten_nested_repos(git, root, left_out, provided_files.read_origins(tree.run_dir)):
        pathspecs = (
            ".",
            *EXCLUDE_TOOL_ARTIFACTS,
            *_build_exclude_pathspecs([*list_submodules(git), *left_out, *already_staged]),
        )
        git.run_with_status(
            "add", "--all", "--sparse", "--ignore-errors", "--", *pathspecs, ok_statuses=(0, 1)
        )
        for name in _ADDED_LINES:
            if os.path.lexists(os.path.join(git.work_tree or "", name)):
                _unstage_client_added_line(git, tree.base, name)
    if left_out:  # an earlier capture may have seen a clone while it was being created
        args = ("rm", "-r", "--quiet", "--cached", "--force", "--sparse", "--ignore-unmatch")
        git.run(*args, "--", *(f":(literal){path}" for path in left_out))
    if _is_index_at_base(repository, tree):
        return get_tree_id(repository, tree.base)
    return write_index_tree(repository, git)


def _is_index_at_base(repository: Repository, tree: Worktree) -> bool:
    """Return whether the index is still the one from the checkout, and that was of the base."""
    try:
        index = read_file(tree.index)
        if index != read_file(tree.initial_index_path):
            return False
    except FileNotFoundError:  # this is not the tree of a run
        return False
    base_tree = bytes.fromhex(get_tree_id(repository, tree.base))
    return re.search(_CACHED_ROOT_PATTERN + re.escape(base_tree), index) is not None


def is_only_client_line_added(path: str, before: bytes, after: bytes) -> bool:
    """Return whether the only change to `path` is the line that a client adds to its settings."""
    return (
        before != after
        and re.sub(_ADDED_LINES[path], b"", after, count=1, flags=re.MULTILINE) == before
    )


def _unstage_client_added_line(git: Git, base: str, path: str) -> None:
    """Reset `path` in the index to `base` if its only change is a line that a client added."""
    row = git.run_text("ls-tree", base, "--", path)
    if not row:
        return
    before = git.run("cat-file", "blob", f"{base}:{path}")
    after = git.run("show", f":{path}", ok_statuses=(0, 128))  # it may have been deleted
    if is_only_client_line_added(path, before, after):
        git.run("update-index", "--index-info", data=f"{row}\n".encode())


def _build_exclude_pathspecs(paths: Iterable[str]) -> list[str]:
    """Return the pathspecs that make git skip `paths`."""
    return [f":(exclude,literal){path}" for path in paths]


def _flatten_nested_repos(
    git: Git, root: str, left_out: list[str], origins: dict[str, provided_files.FileOrigin]
) -> bool:
    """Make git treat nested repositories as directories, and return whether any file changed.

    Git would record a nested repository as a submodule and keep only its commit ID. Once the index
    has a placeholder file in it, it is an ordinary directory and its configuration is never read.
    `left_out` are skipped. Clones of the project, and the files from `origins` that git no longer
    ignores, are added to that list.
    """
    args = ("ls-files", "-z", "--modified", "--deleted", "--others", "--exclude-standard")
    flattened: set[bytes] = set()
    while True:
        changed = git.run(*args, "--", ".", *_build_exclude_pathspecs(left_out)).split(b"\0")[:-1]
        if exposed := provided_files.find_exposed(git, origins, changed) - set(left_out):
            left_out += exposed
            continue
        nested = {path for path in changed if path.endswith(b"/")} - flattened
        clones = {
            path for path in nested if nested_repos.is_project_clone(git, root, os.fsdecode(path))
        }
        if clones:
            left_out += [os.fsdecode(path).rstrip("/") for path in clones]
            continue
        if not nested:
            return bool(changed)
        empty_blob = git.run_text("hash-object", "-w", "--stdin").encode()
        rows = [b"100644 %s 0\t%s%s\0" % (empty_blob, path, _PLACEHOLDER) for path in nested]
        git.run("update-index", "-z", "--index-info", data=b"".join(rows))
        flattened |= nested


def find_exposed_files(repository: Repository, tree: Worktree) -> list[str]:
    """Return the user's ignored files that git no longer ignores in `tree`, which stay left out."""
    origins = provided_files.read_origins(tree.run_dir)
    copied = {path: origin for path, origin in origins.items() if origin.checkout}
    if not copied:
        return []
    git = TreeGit(repository, tree)
    untracked = git.run("ls-files", "-z", "--others", "--exclude-standard").split(b"\0")[:-1]
    return sorted(provided_files.find_exposed(git, copied, untracked))


def find_changed_submodules(repository: Repository, tree: Worktree) -> list[str]:
    """Return the submodules in which an agent changed files, which `capture_tree` omits.

    That work exists only in the run's directory.
    """
    if repository.work_tree is None:
        return []
    changed_submodules = []
    for path in list_submodules(TreeGit(repository, tree)):
        user_dir = os.path.join(repository.work_tree, path)
        run_dirs = (
            os.path.join(tree.overlay_dir, "tree", "up", path),
            os.path.join(tree.tree, path),
        )
        changed = [
            name for run_dir in run_dirs for name in _iter_differing_files(run_dir, user_dir)
        ]
        if changed and set(changed) - _find_ignored_paths(user_dir, changed):
            changed_submodules.append(to_display_path(path))
    return changed_submodules


def _iter_differing_files(run_dir: str, user_dir: str) -> Iterator[str]:
    """Yield the files below `run_dir` that differ from those in `user_dir`."""
    for parent, subdirs, files in os.walk(run_dir):
        subdirs[:] = [name for name in subdirs if name != ".git"]
        for name in files:
            path = os.path.relpath(os.path.join(parent, name), run_dir)
            if name != ".git" and not are_files_equal(
                os.path.join(run_dir, path), os.path.join(user_dir, path)
            ):
                yield path


def are_files_equal(first: str, second: str) -> bool:
    """Return whether two files or symlinks are identical. A missing file equals nothing."""
    try:
        if os.path.islink(first) or os.path.islink(second):
            return os.readlink(first) == os.readlink(second)
        return filecmp.cmp(first, second)
    except OSError:  # one is missing or of another type
        return False


def _find_ignored_paths(directory: str, paths: Sequence[str]) -> set[str]:
    """Return the `paths` that git ignores in the user's submodule at `directory`."""
    if not os.path.exists(os.path.join(directory, ".git")):
        return set()
    data = "\0".join(paths).encode(errors="surrogateescape")
    submodule_git = Git(find_repository(directory, {}).git_dir, directory)
    _, out = submodule_git.run_with_status(
        "check-ignore", "-z", "--stdin", data=data, ok_statuses=(0, 1)
    )
    return set(out.decode(errors="surrogateescape").split("\0"))


def list_changed_lfs_files(repository: Repository, base: str, commit: str) -> list[str]:
    """Return the changed files whose content is in this device's LFS store, not in `commit`."""
    return list(
        map(
            to_display_path,
            lfs.find_pointers(repository, list_file_changes(repository, base, commit)),
        )
    )
