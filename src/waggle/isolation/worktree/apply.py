"""Applying a candidate's change to the user's working tree, either completely or not at all.

All files are first written outside the working tree as git would check them out (line endings,
filters, LFS). A file that the user also changed is merged if the changes do not conflict. The
working tree is modified only once every file is ready (atomic_replace.py).
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git, GitFailedError
from waggle.base.utils.files import iter_parent_dirs, write_file
from waggle.base.utils.spelling import detect_fold
from waggle.base.utils.text import shorten_id
from waggle.isolation.worktree import commits, lfs
from waggle.isolation.worktree.atomic_replace import NO_FILE, fingerprint_file
from waggle.isolation.worktree.case_renames import CaseRenames, plan_case_renames
from waggle.isolation.worktree.commits import ABSENT, FileChange, format_paths, list_file_changes
from waggle.isolation.worktree.undo_log import (
    TEMP_INDEX_CONFIG,
    AppliedRecord,
    apply_and_record,
    check_out_files,
    create_record_dir,
    find_undo_command,
    lock_undo_log,
    merge_three_way,
    parse_nul_separated_paths,
    prune_old_records,
    recover_interrupted_applies,
    require_work_tree,
)


class ApplyResult(Struct, frozen=True, kw_only=True):
    """The outcome of applying a change."""

    paths: list[str]
    """The changed paths. Empty if the working tree already had the change."""
    submodules: list[str]
    """Submodules that the candidate moves to another commit. The user must update these."""
    record: str | None
    """The directory of the undo record."""
    conflicts: list[str]
    """Files that now contain git's conflict markers."""
    respellings: dict[str, str] = {}
    """The new spelling of each path whose rename git cannot see on this disk, by its old one."""


def apply_change(
    repository: Repository,
    base: str,
    commit: str,
    record: AppliedRecord,
    confirm: Callable[[list[str]], None] = lambda _paths: None,
    *,
    mark_conflicts: bool = False,
) -> ApplyResult:
    """Apply the change from `base` to `commit` to the user's working tree, without committing.

    `confirm` receives the paths that are about to change and may raise to prevent that. With
    `mark_conflicts`, lines that the user also changed are written with conflict markers.

    Raises `would_lose` on a conflict, and `environment` if a file cannot be checked out or written.
    Nothing is changed in either case.
    """
    repo_root = require_work_tree(repository)
    changes = list_file_changes(repository, base, commit)
    files = [file_change for file_change in changes if not file_change.is_submodule]
    with lock_undo_log(repository) as log_dir:
        recover_interrupted_applies(repository, log_dir)
        partial_dir = create_record_dir(log_dir)
        try:
            planner = _ApplyPlanner(
                repository,
                repo_root,
                partial_dir,
                base,
                commit,
                record,
                mark_conflicts=mark_conflicts,
            )
            replacements = planner.plan_replacements(files)
            renames = planner.renames
            renamed = renames.old_paths if renames.respellings else {}
            paths = [commits.to_display_path(path) for path in {**replacements, **renamed}]
            record = msgspec.structs.replace(record, respellings=renames.respellings)
            confirm(paths)
            record_dir = (
                apply_and_record(
                    repo_root, partial_dir, replacements, _with_current_head(repository, record)
                )
                if paths
                else None
            )
        except BaseException as error:
            if not (isinstance(error, WaggleError) and error.code == "in_doubt"):
                shutil.rmtree(partial_dir)
            raise
        shutil.rmtree(partial_dir, ignore_errors=True)  # a kept record was already renamed
        prune_old_records(log_dir)
    return ApplyResult(
        paths=paths,
        submodules=[
            commits.to_display_path(file_change.path)
            for file_change in changes
            if file_change.is_submodule
        ],
        record=record_dir,
        conflicts=[commits.to_display_path(path) for path in planner.conflicts],
        respellings=record.decode_respellings() if paths else {},
    )


def _with_current_head(repository: Repository, record: AppliedRecord) -> AppliedRecord:
    """Return `record` with the commit that is currently checked out."""
    head = Git(repository.git_dir).find_commit("HEAD")
    return msgspec.structs.replace(record, head=head or None)


class _ApplyPlanner:
    """Works out how a change applies to the working tree, preparing files in its own directory."""

    def __init__(
        self,
        repository: Repository,
        repo_root: str,
        directory: str,
        base: str,
        commit: str,
        record: AppliedRecord,
        *,
        mark_conflicts: bool,
    ) -> None:
        self.repository, self.repo_root, self.directory = repository, repo_root, directory
        self.base, self.commit, self.record = base, commit, record
        self.conflict_labels = ("yours", "before", record.author) if mark_conflicts else ()
        self.conflicts: list[str] = []
        self.git = Git(repository.git_dir, repo_root)
        self.fold = detect_fold(repo_root)
        self.renames = CaseRenames(files=())

    def plan_replacements(self, files: Sequence[FileChange]) -> dict[str, str | None]:
        """Return the new file, or None to delete, for each path that differs from the candidate.

        Raises `would_lose` if one of the user's changes conflicts.
        """
        if self.fold is not None:
            self.renames = plan_case_renames(
                self.repository, self.repo_root, self.commit, files, self.fold
            )
            files = self.renames.files
        already_applied = self._find_matching_paths(
            "there",
            {file_change.path: (file_change.mode, file_change.blob) for file_change in files},
        )
        files = [file_change for file_change in files if file_change.path not in already_applied]
        new_files = self._check_out_files(
            "new", self.commit, [file_change for file_change in files if not file_change.is_deleted]
        )
        base = {
            file_change.path: (file_change.old_mode, file_change.old_blob)
            for file_change in files
            if not file_change.is_new
        }
        untouched = self._find_matching_paths("base", base)
        untouched |= self._find_sparse_paths(base.keys() - untouched)
        deleted = {
            self._fold_path(file_change.path)
            for file_change in files
            if file_change.is_deleted and file_change.path in untouched
        }
        applies_cleanly = {
            file_change.path: self._can_create_without_overwriting(file_change.path, deleted)
            if file_change.is_new
            else file_change.path in untouched
            for file_change in files
        }
        self._merge_user_changes(
            [file_change for file_change in files if not applies_cleanly[file_change.path]],
            new_files,
        )
        replacements = {file_change.path: new_files.get(file_change.path) for file_change in files}
        return {
            path: file for path, file in replacements.items() if not self._is_up_to_date(path, file)
        }

    def _fold_path(self, path: str) -> str:
        return path if self.fold is None else self.fold(path)

    def _is_up_to_date(self, path: str, file: str | None) -> bool:
        return file is not None and fingerprint_file(file) == fingerprint_file(
            os.path.join(self.repo_root, path)
        )

    def _find_matching_paths(self, name: str, expected: Mapping[str, tuple[str, str]]) -> set[str]:
        """Return the paths at which git finds the `expected` mode and blob in the working tree."""
        absent = {path for path, (mode, _) in expected.items() if mode == ABSENT}
        rows = [
            f"{mode} {blob}\t".encode() + os.fsencode(path) + b"\0"
            for path, (mode, blob) in expected.items()
            if path not in absent
        ]
        env = {"GIT_INDEX_FILE": os.path.join(self.directory, f"{name}.index")}
        self._run_git("update-index", "-z", "--index-info", data=b"".join(rows), env=env)
        self.git.run_with_status(
            *TEMP_INDEX_CONFIG, "update-index", "-q", "--refresh", env=env, ok_statuses=(0, 1)
        )
        differing = parse_nul_separated_paths(
            self._run_git("diff-files", "-z", "--name-only", env=env)
        )
        missing = {
            path
            for path in absent
            if fingerprint_file(os.path.join(self.repo_root, path)) == NO_FILE
        }
        # Git skips paths that it would never check out, such as those in `.GIT`.
        indexed = parse_nul_separated_paths(self._run_git("ls-files", "-z", env=env))
        return (indexed - differing) | missing

    def _run_git(
        self, *args: str, data: bytes = b"", env: Mapping[str, str] | None = None
    ) -> bytes:
        return self.git.run(*TEMP_INDEX_CONFIG, *args, data=data, env=env)

    def _find_sparse_paths(self, paths: Collection[str]) -> set[str]:
        """Return the `paths` that a sparse checkout omits. They count as unmodified."""
        missing = {
            path
            for path in paths
            if fingerprint_file(os.path.join(self.repo_root, path)) == NO_FILE
        }
        if not missing:
            return set()
        index_entries = parse_nul_separated_paths(self.git.run("ls-files", "-t", "-z"))
        return {path for path in missing if f"S {path}" in index_entries}

    def _check_out_files(
        self, name: str, commit: str, files: Sequence[FileChange]
    ) -> dict[str, str]:
        """Check out `files` from `commit` into a temporary directory, and return their paths."""
        if not files:
            return {}
        directory = os.path.join(self.directory, name)
        try:
            check_out_files(
                self.git, commit, [file_change.path for file_change in files], directory
            )
        except GitFailedError as error:
            raise self._build_checkout_error(files, error) from error
        return {
            file_change.path: os.path.join(directory, file_change.path) for file_change in files
        }

    def _build_checkout_error(
        self, files: Sequence[FileChange], error: GitFailedError
    ) -> WaggleError:
        """Return the error for files that git cannot check out, usually for lack of LFS content."""
        missing = find_missing_lfs_objects(self.repository, files)
        if missing:
            return WaggleError(
                "environment",
                f"the Git LFS content of {format_paths(missing)} is not on this device",
                "Nothing was changed. On the device that made the candidate, run `git lfs push "
                f"--object-id REMOTE {' '.join(missing.values())}`, then repeat the command here.",
            )
        return WaggleError(
            "environment",
            f"cannot check out the files: {' / '.join(error.stderr.strip().splitlines()[-3:])}",
            "Nothing was changed. Free some disk space or fix the error that git reports, then "
            "repeat the command.",
        )

    def _can_create_without_overwriting(self, path: str, deleted: Collection[str]) -> bool:
        """Return whether a file can be created at `path` without overwriting the user's files."""
        for directory in iter_parent_dirs(path):
            full_path = os.path.join(self.repo_root, directory)
            if os.path.islink(full_path) or os.path.isfile(full_path):
                return self._fold_path(directory) in deleted
        full_path = os.path.join(self.repo_root, path)
        if os.path.islink(full_path) or not os.path.isdir(full_path):
            return not os.path.lexists(full_path)
        contained_files = (
            os.path.join(parent, name) for parent, _, names in os.walk(full_path) for name in names
        )
        return all(
            self._fold_path(os.path.relpath(file, self.repo_root)) in deleted
            for file in contained_files
        )

    def _merge_user_changes(
        self, files: Sequence[FileChange], new_files: Mapping[str, str]
    ) -> None:
        """Merge the user's changes to `files` into their versions in `new_files`.

        Raises `would_lose` if both changed the same lines or a file cannot be merged.
        """
        mergeable = [file_change for file_change in files if self._is_mergeable(file_change)]
        old_paths = {
            file.path: self.renames.old_paths.get(file.path, file.path) for file in mergeable
        }
        originals = [msgspec.structs.replace(file, path=old_paths[file.path]) for file in mergeable]
        base_files = self._check_out_files("old", self.base, originals)
        merged = {
            file_change.path
            for file_change in mergeable
            if self._try_merge_file(
                file_change, base_files[old_paths[file_change.path]], new_files[file_change.path]
            )
        }
        conflicting = [file_change for file_change in files if file_change.path not in merged]
        if conflicting:
            raise self._build_conflict_error(conflicting)

    def _is_mergeable(self, file_change: FileChange) -> bool:
        full_path = os.path.join(self.repo_root, file_change.path)
        local_paths = [
            full_path,
            *(
                os.path.join(self.repo_root, directory)
                for directory in iter_parent_dirs(file_change.path)
            ),
        ]
        are_regular_files = file_change.old_mode.startswith("100") and file_change.is_regular_file
        return (
            are_regular_files
            and os.path.isfile(full_path)
            and not any(os.path.islink(path) for path in local_paths)
        )

    def _try_merge_file(self, file_change: FileChange, old: str, new: str) -> bool:
        """Merge one file into `new`, and return whether that succeeded."""
        full_path = os.path.join(self.repo_root, file_change.path)
        text = merge_three_way(self.git, full_path, old, new)
        if text is None and self.conflict_labels:
            text = merge_three_way(self.git, full_path, old, new, self.conflict_labels)
            self.conflicts += [file_change.path] if text is not None else []
        if text is not None:
            write_file(new, text)
            if file_change.mode == file_change.old_mode:
                shutil.copymode(full_path, new)
        return text is not None

    def _build_conflict_error(self, files: Sequence[FileChange]) -> WaggleError:
        obstructing = [
            commits.to_display_path(file_change.path) for file_change in files if file_change.is_new
        ]
        changed = [
            commits.to_display_path(file_change.path)
            for file_change in files
            if not file_change.is_new
        ]
        problems = [f"you have also changed {format_paths(changed)}"] if changed else []
        problems += [f"{format_paths(obstructing)} would be overwritten"] if obstructing else []
        merge_command = f"waggle apply {shorten_id(self.record.candidate)} --merge"
        if not all(map(self._is_mergeable, files)):  # git handles non-text changes better
            merge_command = f"git merge --squash {self.commit[:12]}"
            next_step = (
                f"Commit your own changes, if you have any, then run `{merge_command}` to merge "
                "both "
            )
        else:
            next_step = f"Run `{merge_command}` to merge both "
        next_step += "changes and mark the conflicts."
        log_dir = os.path.dirname(self.directory)
        if undo_command := find_undo_command(
            self.repository, log_dir, {file_change.path for file_change in files}
        ):
            next_step = (
                "You have already applied another candidate to these files. To undo that one "
                f"first, run `{undo_command}`. {next_step}"
            )
        return WaggleError(
            "would_lose",
            "the change was not applied, because it conflicts with your working tree: "
            f"{'; '.join(problems)}",
            f"Nothing was changed. {next_step}",
        )


def find_missing_lfs_objects(repository: Repository, files: Iterable[FileChange]) -> dict[str, str]:
    """Return the object ID, by path, of each LFS file whose content is not on this device."""
    store = lfs.get_store_dir(repository)
    return {
        commits.to_display_path(path): oid
        for path, oid in lfs.find_pointers(repository, files).items()
        if not os.path.exists(lfs.get_object_path(store, oid))
    }
