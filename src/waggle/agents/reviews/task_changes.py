"""Separating one task's changes in a working tree in which several tasks are done in turn.

Changes that were published for another task are removed, line by line if both tasks changed a file.
Changes for the tasks that this one depends on are kept.
"""

from __future__ import annotations

import os
import sqlite3
import tempfile
from collections.abc import Collection, Iterable

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.base.utils.files import write_file
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_lists import list_dependencies
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.commits import ABSENT, open_common_git
from waggle.isolation.worktree.undo_log import merge_three_way

PUBLISHED_MAX = 20
"""The number of most recent candidates from this device that are considered."""
_BlobIndex = dict[tuple[str, str], str]
"""Blob IDs by commit and path. The ID is empty if the file does not exist."""


class OtherCandidate(Struct, frozen=True):
    """Another task's candidate, as the commits that show which changes belong to that task."""

    commit: str
    start: str
    """The commit that it started from."""
    revert_to: str
    """The commit to which a file reverts if it has no other changes.

    If the other task depends on this one, that is this task's published candidate.
    """


def isolate_task_changes(space: LocalSpace, task: Task, tree: str) -> tuple[str, list[str]]:
    """Return `tree` without the changes published here for other tasks, and the affected paths.

    If no change would be left, return the tree as it is, since one change may solve two tasks.
    """
    db, repository, base = space.refresh_view(), space.repository, task.body.base
    published = candidates.list_recent_candidate_commits(db, space.replica, PUBLISHED_MAX)
    own_commits = [commit for task_id, commit, _ in published if task_id == task.id]
    kept_tasks = {task.id, *_find_transitive_dependencies(db, task.id)}
    others: list[OtherCandidate] = []
    for task_id, commit, start in published:
        if base is None or task_id in kept_tasks:
            continue
        if own_commits and task.id in _find_transitive_dependencies(db, task_id):
            others.append(OtherCandidate(commit, own_commits[0], own_commits[0]))
        else:
            others.append(OtherCandidate(commit, start, base))
    if base is None or not others:
        return tree, []
    changes = [
        change
        for change in commits.list_file_changes(repository, base, tree)
        if change.path.isprintable()
    ]
    commit_ids = {
        *own_commits,
        *(commit for other in others for commit in (other.commit, other.start, other.revert_to)),
    }
    blobs = _resolve_blob_ids(repository, commit_ids, [change.path for change in changes])
    rows, removed_paths, paths = b"", list[bytes](), list[str]()
    for change in changes:
        base_blob = "" if change.is_new else change.old_blob
        current_blob = "" if change.mode == ABSENT else change.blob
        own_blob = _revert_other_changes(
            repository, change.path, current_blob, others, own_commits, blobs
        )
        if own_blob == current_blob:
            continue
        paths.append(change.path)
        if own_blob:
            mode = change.old_mode if own_blob == base_blob or not current_blob else change.mode
            rows += f"{mode} {own_blob}\t".encode() + os.fsencode(change.path) + b"\0"
        else:
            removed_paths.append(os.fsencode(change.path))
    if not paths:
        return tree, []
    own_tree = commits.write_modified_tree(repository, tree, rows, removed_paths)
    return (tree, []) if own_tree == commits.get_tree_id(repository, base) else (own_tree, paths)


def _find_transitive_dependencies(db: sqlite3.Connection, task: str) -> set[str]:
    """Return the direct and indirect dependencies of `task`."""
    dependencies, frontier = set[str](), {task}
    while frontier:
        frontier = {
            dependency.id
            for dependent in frontier
            for dependency in list_dependencies(db, dependent)
        } - dependencies
        dependencies |= frontier
    return dependencies


def _resolve_blob_ids(
    repository: Repository, commit_ids: Collection[str], paths: Collection[str]
) -> _BlobIndex:
    """Return the blob ID of each of `paths` in each of `commit_ids`."""
    keys = [(commit, path) for commit in commit_ids for path in paths]
    query = "".join(f"{commit}:{path}\n" for commit, path in keys)
    output = open_common_git(repository).run(
        "cat-file", "--batch-check=%(objectname)", data=query.encode()
    )
    blob_ids = ("" if row.endswith(" missing") else row for row in output.decode().splitlines())
    return dict(zip(keys, blob_ids, strict=True))


def _revert_other_changes(
    repository: Repository,
    path: str,
    current_blob: str,
    others: Iterable[OtherCandidate],
    own_commits: Collection[str],
    blobs: _BlobIndex,
) -> str:
    """Return the blob of the file at `path` without the changes made for other tasks."""
    own_blobs = {blobs[commit, path] for commit in own_commits}
    for other in others:
        other_blob, revert_blob = blobs[other.commit, path], blobs[other.revert_to, path]
        if other_blob == blobs[other.start, path] or other_blob in own_blobs:
            continue  # unchanged there, or this task's work was published along with it
        if other_blob == current_blob:
            current_blob = revert_blob
        elif other_blob and revert_blob and current_blob:
            current_blob = (
                _merge_blobs(repository, revert_blob, other_blob, current_blob) or current_blob
            )
    return current_blob


def _merge_blobs(
    repository: Repository, revert_blob: str, other_blob: str, current_blob: str
) -> str | None:
    """Return `revert_blob` plus the changes made since `other_blob`, or None if they conflict."""
    git = open_common_git(repository)
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        paths = [os.path.join(directory, name) for name in ("reverted", "other", "current")]
        for path, blob in zip(paths, (revert_blob, other_blob, current_blob), strict=True):
            write_file(path, git.run("cat-file", "blob", blob))
        text = merge_three_way(git, *paths)
    return (
        None if text is None else git.run("hash-object", "-w", "--stdin", data=text).decode()[:-1]
    )
