"""Detecting changes to the user's repository while agents work in their own directories.

waggle itself never modifies the user's working tree, index, branches, stash, configuration or
hooks. An unsandboxed agent can, so all of these are compared before and after a race. The user may
have been working too, so the report says what changed but not who changed it.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterable
from hashlib import blake2b

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import read_file
from waggle.isolation.worktree.capture import EXCLUDE_TOOL_ARTIFACTS
from waggle.isolation.worktree.commits import to_display_path

_CONFIG_FILES = ("config", "info/exclude", "info/attributes")
"""The files that configure git's behavior in a repository."""


class RepositorySnapshot(Struct, frozen=True, kw_only=True):
    """The state of a repository: its refs, HEAD, index, files, configuration and hooks."""

    refs: dict[str, str]
    head: str
    index: str
    files: dict[str, str]
    """Mode and digest of every file that git does not ignore."""
    config: str
    hooks: str


def _hash_files(paths: Iterable[str]) -> str:
    """Return a digest of the paths and contents of `paths`. A missing file adds only its path."""
    hasher = blake2b(digest_size=16)
    for path in paths:
        hasher.update(path.encode(errors="surrogateescape"))
        if os.path.isfile(path):
            hasher.update(read_file(path))
    return hasher.hexdigest()


def _scan_work_tree(repository: Repository) -> tuple[str, dict[str, str]]:
    """Return a digest of the user's index, and an entry for each file that git does not ignore.

    A temporary index and object store are used, so that nothing is written to the user's.
    """
    if repository.work_tree is None:
        return "", {}
    git = Git(repository.git_dir, repository.work_tree)
    index_digest = blake2b(git.run("ls-files", "--stage", "-z"), digest_size=16).hexdigest()
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        index = os.path.join(directory, "index")
        user_index = os.path.join(repository.git_dir, "index")
        if os.path.exists(user_index):
            shutil.copyfile(user_index, index)
        env = {
            "GIT_INDEX_FILE": index,
            "GIT_OBJECT_DIRECTORY": directory,
            "GIT_ALTERNATE_OBJECT_DIRECTORIES": os.path.join(repository.common_dir, "objects"),
        }
        git.run_with_status(
            "add",
            "--all",
            "--ignore-errors",
            "--",
            ".",
            *EXCLUDE_TOOL_ARTIFACTS,
            env=env,
            ok_statuses=(0, 1),
        )
        rows = git.run_text("ls-files", "--stage", "-z", env=env).split("\0")
        pairs = (row.partition("\t") for row in rows if row)
        return index_digest, {path: meta for meta, _, path in pairs}


def take_snapshot(repository: Repository) -> RepositorySnapshot:
    all_refs = Git(repository.git_dir).list_refs("refs/")
    refs = {name: oid for name, oid in all_refs.items() if not name.startswith("refs/waggle")}
    index, files = _scan_work_tree(repository)
    settings = [
        *(os.path.join(repository.common_dir, name) for name in _CONFIG_FILES),
        os.path.join(repository.git_dir, "config.worktree"),
    ]
    hook_dirs = os.walk(os.path.join(repository.common_dir, "hooks"))
    hooks = [os.path.join(directory, name) for directory, _, names in hook_dirs for name in names]
    head = read_file(os.path.join(repository.git_dir, "HEAD")).decode(errors="replace").strip()
    return RepositorySnapshot(
        refs=refs,
        head=head,
        index=index,
        files=files,
        config=_hash_files(settings),
        hooks=_hash_files(sorted(hooks)),
    )


def describe_changes(before: RepositorySnapshot, after: RepositorySnapshot) -> list[str]:
    """Return one sentence for each difference between two snapshots."""
    changes = []
    for name in sorted(before.refs.keys() | after.refs.keys()):
        old, new = before.refs.get(name), after.refs.get(name)
        if old is None and new is not None:
            changes.append(f"{name} was created at {new[:12]}")
        elif old is not None and new is None:
            changes.append(f"{name} was deleted; it was at {old[:12]}")
        elif old is not None and new is not None and old != new:
            changes.append(f"{name} moved from {old[:12]} to {new[:12]}")
    if before.head != after.head:
        changes.append(f"HEAD changed from {before.head} to {after.head}")
    if before.index != after.index:
        changes.append("the index (staging area) changed")
    paths = sorted(dict(before.files.items() ^ after.files.items()))
    if paths:
        first_paths = ", ".join(to_display_path(path) for path in paths[:5])
        changes.append(
            f"{len(paths)} file{'s' * (len(paths) != 1)} in the working tree changed: {first_paths}"
        )
    if before.config != after.config:
        changes.append("the repository's configuration changed")
    if before.hooks != after.hooks:
        changes.append("the repository's hooks changed")
    return changes
