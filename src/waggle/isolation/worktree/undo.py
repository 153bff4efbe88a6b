"""Undoing an applied change in the user's working tree and index."""

from __future__ import annotations

import os
import shutil

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import write_file
from waggle.base.utils.text import shorten_id
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.atomic_replace import fingerprint_file
from waggle.isolation.worktree.commits import format_paths
from waggle.isolation.worktree.undo_log import (
    AFTER_DIR,
    AppliedRecord,
    ChangeHistory,
    are_regular_files,
    list_files_edited_since_apply,
    merge_three_way,
    read_record,
    require_work_tree,
    restore_files,
)
from waggle.isolation.worktree.unstaging import unstage_applied_change


def undo_apply(repository: Repository, record_dir: str) -> list[str]:
    """Undo the apply that is recorded in `record_dir`, and return the restored paths.

    Later edits, staged or not, are preserved if they do not conflict with the undo. Raises
    `would_lose`, without changing anything, if they do or if a part was committed or stashed.
    """
    repo_root, record = require_work_tree(repository), read_record(record_dir)
    ChangeHistory(repository, record_dir, record).require_undoable()
    git = Git(repository.git_dir, repo_root)
    merged = _revert_in_edited_files(git, repo_root, record_dir, record)
    if conflicting := [
        path for path in list_files_edited_since_apply(repo_root, record) if path not in merged
    ]:
        raise WaggleError(
            "would_lose",
            "the change cannot be undone automatically, because these files were edited since it "
            f"was applied: {format_paths(conflicting)}",
            "Nothing was changed. Revert the change manually; `waggle diff "
            f"{shorten_id(record.candidate)}` shows what was applied.",
        )
    # The index comes first, because restoring the files uses up the record.
    unstaged = unstage_applied_change(git, record_dir, record)
    paths = dict.fromkeys((*restore_files(repo_root, record_dir, record, merged), *unstaged))
    shutil.rmtree(record_dir)
    return [commits.to_display_path(path) for path in paths]


def _revert_in_edited_files(
    git: Git, repo_root: str, record_dir: str, record: AppliedRecord
) -> dict[str, str]:
    """Write copies of the edited files with the applied change reverted.

    Return the copies by path. Files whose edits conflict with the revert are left out.
    """
    index_by_path, merged = (
        {os.fsdecode(changed_file.path): n for n, changed_file in enumerate(record.files)},
        {},
    )
    for path in list_files_edited_since_apply(repo_root, record):
        full_path, name = os.path.join(repo_root, path), str(index_by_path[path])
        before, after = (
            os.path.join(record_dir, "before", name),
            os.path.join(record_dir, AFTER_DIR, name),
        )
        if not (are_regular_files(fingerprint_file(full_path)) and os.path.exists(after)):
            continue
        text = merge_three_way(git, full_path, after, before)
        if text is not None:
            merged[path] = f"{after}.edited"
            shutil.copy(full_path, merged[path])
            write_file(merged[path], text)
    return merged
