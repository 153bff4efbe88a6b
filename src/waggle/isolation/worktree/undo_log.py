"""The undo log: local records of applied candidates, so that each can be undone exactly.

A record is a directory. `record.json` lists the changed files, `before/n` is the nth file before
the change, and `after/n` is that file as it was applied. The directory has the suffix `.part` until
every file is in place, so that an interrupted apply can be detected after a crash.

waggle undoes only uncommitted changes in the user's files. Changes that were committed since must
be reverted with git, and stashed changes must be popped first.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec
from msgspec import Struct, field

from waggle.base.errors import WaggleError
from waggle.base.git.locate import STORE_DIR, Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils import local_files
from waggle.base.utils.files import iter_parent_dirs, read_file, write_private_file
from waggle.base.utils.parsing import decode_json
from waggle.base.utils.spelling import StoredNames
from waggle.base.utils.sqlite import hold_lock
from waggle.base.utils.text import shorten_id
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.atomic_replace import NO_FILE, fingerprint_file, replace_files
from waggle.isolation.worktree.commits import format_paths

RECORDS_MAX = 20
"""The number of applies that can be undone. Older records are dropped."""
MERGEABLE_BYTES_MAX = 2**20
"""The largest file whose applied version is kept, which allows an undo after further edits."""
_RECORD_FILE = "record.json"
_PARTIAL_SUFFIX = ".part"
AFTER_DIR = "after"


class ChangedFile(Struct, frozen=True, kw_only=True):
    """A changed file, with its fingerprints before and after the change."""

    path: bytes
    before: str
    after: str


class Respelling(Struct, frozen=True, kw_only=True):
    """A file or directory that was renamed to a spelling that the disk treats as the same name."""

    before: bytes
    after: bytes


class AppliedRecord(Struct, frozen=True, kw_only=True):
    """The record of an applied candidate."""

    task: str
    candidate: str
    author: str
    """The agent's name."""
    head: str | None = None
    """The commit that was checked out at the time, if any."""
    files: tuple[ChangedFile, ...] = ()
    existing_dirs: tuple[bytes, ...] = field(default=(), name="stay")
    """Directories that existed before. An undo keeps them even if they become empty."""
    closed: str | None = None
    """The log entry that marked the task as done."""
    respellings: tuple[Respelling, ...] = ()

    def decode_respellings(self) -> dict[str, str]:
        """Return the new spelling of each respelled path, by its old spelling."""
        return {os.fsdecode(path.before): os.fsdecode(path.after) for path in self.respellings}


@contextlib.contextmanager
def lock_undo_log(repository: Repository) -> Iterator[str]:
    """Lock this working tree's undo log and yield its directory."""
    directory = local_files.UNDO_LOG.get_path(os.path.join(repository.git_dir, STORE_DIR))
    os.makedirs(directory, exist_ok=True)
    with hold_lock(repository.store_dir, "apply"):
        yield directory


def recover_interrupted_applies(repository: Repository, log_dir: str) -> None:
    """Roll back interrupted applies. If their files changed since, leave them to undo.py."""
    repo_root = require_work_tree(repository)
    for name in os.listdir(log_dir):
        partial_dir = os.path.join(log_dir, name)
        if not name.endswith(_PARTIAL_SUFFIX):
            continue
        if partial_dir in _list_record_dirs(log_dir):
            record = read_record(partial_dir)
            if (
                list_files_edited_since_apply(repo_root, record)
                or ChangeHistory(repository, partial_dir, record).committed
            ):
                os.rename(partial_dir, partial_dir.removesuffix(_PARTIAL_SUFFIX))
                continue
            restore_files(repo_root, partial_dir, record)
        shutil.rmtree(partial_dir)


def create_record_dir(log_dir: str) -> str:
    """Create the directory for a new, partial record, and return its path."""
    numbers = (int(name.removesuffix(_PARTIAL_SUFFIX)) for name in os.listdir(log_dir))
    partial_dir = os.path.join(log_dir, f"{max(numbers, default=0) + 1:06}{_PARTIAL_SUFFIX}")
    os.mkdir(partial_dir)
    return partial_dir


def apply_and_record(
    repo_root: str, partial_dir: str, replacements: Mapping[str, str | None], record: AppliedRecord
) -> str:
    """Replace files atomically, complete their record, and return the record's directory."""
    files = tuple(
        ChangedFile(
            path=os.fsencode(path),
            before=fingerprint_file(os.path.join(repo_root, path)),
            after=NO_FILE if source is None else fingerprint_file(source),
        )
        for path, source in replacements.items()
    )
    emptied = {
        directory
        for path, source in replacements.items()
        if not source
        for directory in iter_parent_dirs(path)
    }
    others = {directory for path in replacements for directory in iter_parent_dirs(path)} - emptied
    kept_dirs = sorted(
        directory for directory in others if os.path.isdir(os.path.join(repo_root, directory))
    )
    encoded = tuple(os.fsencode(directory) for directory in kept_dirs)
    _write_record(partial_dir, msgspec.structs.replace(record, files=files, existing_dirs=encoded))
    os.mkdir(os.path.join(partial_dir, AFTER_DIR))
    for n, (source, file) in enumerate(zip(replacements.values(), files, strict=True)):
        if (
            source
            and are_regular_files(file.before, file.after)
            and os.path.getsize(source) <= MERGEABLE_BYTES_MAX
        ):
            shutil.copyfile(source, os.path.join(partial_dir, AFTER_DIR, str(n)))
    backup_dir = os.path.join(partial_dir, "before")
    replace_files(repo_root, replacements, backup_dir, kept_dirs, record.decode_respellings())
    record_dir = partial_dir.removesuffix(_PARTIAL_SUFFIX)
    os.rename(partial_dir, record_dir)
    return record_dir


def _write_record(record_dir: str, record: AppliedRecord) -> None:
    write_private_file(os.path.join(record_dir, _RECORD_FILE), msgspec.json.encode(record).decode())


def read_record(record_dir: str) -> AppliedRecord:
    return decode_json(read_file(os.path.join(record_dir, _RECORD_FILE)), AppliedRecord)


def record_task_done_entry(record_dir: str, entry: str) -> None:
    """Record the log entry that marked the task as done."""
    _write_record(record_dir, msgspec.structs.replace(read_record(record_dir), closed=entry))


def _list_record_dirs(log_dir: str) -> list[str]:
    """Return the directories of all records, oldest first."""
    paths = [os.path.join(log_dir, name) for name in sorted(os.listdir(log_dir))]
    return [path for path in paths if os.path.exists(os.path.join(path, _RECORD_FILE))]


def find_latest_record_dir(
    log_dir: str, task: str | None = None, candidate: str | None = None
) -> str | None:
    """Return the directory of the latest record, optionally of one task or candidate."""
    for record_dir in reversed(_list_record_dirs(log_dir)):
        record = read_record(record_dir)
        if task in {None, record.task} and candidate in {None, record.candidate}:
            return record_dir
    return None


def prune_old_records(log_dir: str) -> None:
    """Remove all but the newest RECORDS_MAX records."""
    for record_dir in _list_record_dirs(log_dir)[:-RECORDS_MAX]:
        shutil.rmtree(record_dir)


def list_files_edited_since_apply(repo_root: str, record: AppliedRecord) -> list[str]:
    """Return the files that match neither their applied version nor their previous version."""
    paths = {os.fsdecode(file.path): file for file in record.files}
    return [
        path
        for path, file in paths.items()
        if fingerprint_file(os.path.join(repo_root, path)) not in {file.before, file.after}
    ]


def are_regular_files(*fingerprints: str) -> bool:
    """Return whether none of `fingerprints` is that of a link or of a missing file."""
    return all(value != NO_FILE and not value.startswith("link ") for value in fingerprints)


def merge_three_way(
    git: Git, ours: str, old: str, new: str, labels: Sequence[str] = ()
) -> bytes | None:
    """Return the file `ours` with the changes from `old` to `new`, or None if they conflict.

    If `labels` names the three files, conflicts are written with git's conflict markers instead,
    and None means that a file is binary.
    """
    label_args = [arg for label in labels for arg in ("-L", label)]
    status, text = git.run_with_status(
        "merge-file", "-p", "--quiet", *label_args, ours, old, new, ok_statuses=range(256)
    )
    return text if status == 0 or (labels and status < 128) else None


def restore_files(
    repo_root: str, record_dir: str, record: AppliedRecord, merged: Mapping[str, str] = {}
) -> list[str]:
    """Restore the previous version of each file, or its version in `merged` if there is one."""
    replacements = {
        path: merged.get(path, os.path.join(record_dir, "before", str(n)) if file.before else None)
        for n, file in enumerate(record.files)
        if fingerprint_file(os.path.join(repo_root, path := os.fsdecode(file.path))) != file.before
    }
    backup_dir = os.path.join(record_dir, "undone")
    shutil.rmtree(backup_dir, ignore_errors=True)  # left by an interrupted undo
    kept_dirs = {os.fsdecode(file) for file in record.existing_dirs}
    respellings = {new: old for old, new in record.decode_respellings().items()}
    renamed = [
        path for path in _list_applied_respellings(repo_root, record) if path not in replacements
    ]
    replace_files(repo_root, replacements, backup_dir, kept_dirs, respellings)
    return [*replacements, *renamed]


def _list_applied_respellings(repo_root: str, record: AppliedRecord) -> list[str]:
    """Return the respelled paths that still have their new spelling."""
    return list(filter(StoredNames(repo_root).has_exact_path, record.decode_respellings().values()))


def find_undo_command(repository: Repository, log_dir: str, paths: Collection[str]) -> str | None:
    """Return the command that undoes the apply that changed one of `paths`, or None.

    There is one if such a file is still as it was applied and no part of that apply is committed.
    """
    repo_root, seen_tasks = require_work_tree(repository), set[str]()
    for record_dir in reversed(_list_record_dirs(log_dir)):
        record = read_record(record_dir)
        applied_fingerprints = {os.fsdecode(file.path): file.after for file in record.files}
        is_still_applied = any(
            applied_fingerprints.get(path) == fingerprint_file(os.path.join(repo_root, path))
            for path in paths
        )
        if (
            is_still_applied
            and record.task not in seen_tasks
            and not ChangeHistory(repository, record_dir, record).committed
        ):
            return (
                f"waggle apply {shorten_id(record.task)} --undo"
                if seen_tasks
                else "waggle apply --undo"
            )
        seen_tasks.add(record.task)
    return None


# --- Applied changes that were committed or stashed ----------------------------------------------

TEMP_INDEX_CONFIG = (
    "-c", "core.fsmonitor=false", "-c", "core.untrackedCache=false", "-c", "core.splitIndex=false",
    "-c", "core.sparseCheckout=false", "-c", "core.safecrlf=false",
)  # fmt: skip
"""Git configuration for waggle's short-lived index files."""
_COMMITS_MAX = 3


def check_out_files(git: Git, commit: str, paths: Collection[str], directory: str) -> None:
    """Write `paths` from `commit` to `directory`, as git would check them out."""
    env = {"GIT_INDEX_FILE": f"{directory}.whole"}
    data = b"".join(os.fsencode(path) + b"\0" for path in paths)
    git.run(*TEMP_INDEX_CONFIG, "read-tree", commit, env=env)
    args = ("checkout-index", "-z", "--stdin", f"--prefix={directory}/")
    git.run(*TEMP_INDEX_CONFIG, *args, data=data, env=env)


class ChangeHistory:
    """What has happened in git to an applied change since it was applied."""

    def __init__(self, repository: Repository, record_dir: str, record: AppliedRecord) -> None:
        self.repo_root, self.record_dir, self.record = (
            require_work_tree(repository),
            record_dir,
            record,
        )
        self.git = Git(repository.git_dir, self.repo_root)
        self.files = {os.fsdecode(file.path): n for n, file in enumerate(record.files)}
        head = self.git.find_commit("HEAD")
        self.clean: set[str] = set()
        """The files that match the current HEAD."""
        self.committed: list[str] = []
        """The files in which HEAD contains the applied change."""
        self.has_head_moved = bool(record.head) and head != record.head
        if head and head != record.head:
            self.committed = self._find_applied_in_commit(
                head, self._find_differing_files(record.head, head)
            )
            self.committed += [
                path
                for path in record.decode_respellings().values()
                if path not in self.committed
                and commits.commit_has_path(repository, head, path)
                and not commits.commit_has_path(repository, record.head, path)
            ]

    def require_undoable(self) -> None:
        """Raise if the change was committed or stashed, or is not in the current checkout."""
        if self.committed:
            raise WaggleError(
                "would_lose",
                "the change was not undone, because these files were committed since it was "
                f"applied: {format_paths(self.committed)}",
                "Nothing was changed. Use git to undo committed changes. "
                f"{self._format_revert_hint()}",
            )
        fingerprints = {
            path: fingerprint_file(os.path.join(self.repo_root, path)) for path in self.files
        }
        absent = {
            path
            for path, n in self.files.items()
            if path in self.clean or fingerprints[path] == self.record.files[n].before
        }
        for number, stash in enumerate(self._list_stashes() if absent else ()):
            if stashed := self._find_applied_in_stash(stash, absent):
                raise WaggleError(
                    "would_lose",
                    "the change was not undone, because these files were stashed since it was "
                    f"applied: {format_paths(stashed)}",
                    "Nothing was changed. Restore the stash with `git stash pop "
                    f"stash@{{{number}}}`, then repeat the command.",
                )
        is_respelled = bool(_list_applied_respellings(self.repo_root, self.record))
        if self.has_head_moved and len(absent) == len(self.files) and not is_respelled:
            raise WaggleError(
                "not_found",
                f"there is nothing to undo here: none of {self.record.author}'s changes are in "
                "your files, and a different commit is checked out than when they were applied",
                "Nothing was changed. If the changes are on another branch, switch to it first. "
                f"To reopen only the task, run `waggle task edit {shorten_id(self.record.task)} "
                "--state open`.",
            )

    def _format_revert_hint(self) -> str:
        """Return a hint that tells the user which commit to revert."""
        since = [f"^{self.record.head}"] if self.record.head else []
        args = ("rev-list", "--no-merges", "--abbrev-commit", f"--max-count={_COMMITS_MAX}")
        paths = self.committed[:_COMMITS_MAX]
        _, out = self.git.run_with_status(*args, "HEAD", *since, "--", *paths, ok_statuses=(0, 128))
        commit_ids = out.decode().split()
        if len(commit_ids) == 1:
            return f"Run `git revert {commit_ids[0]}`."
        return "Find the commits with `git log -p`, and undo each with `git revert COMMIT`."

    def _find_differing_files(self, old: str | None, new: str) -> set[str]:
        """Return the record's files that differ between two commits; all if `old` is missing."""
        if old is None:
            return set(self.files)
        args = ("diff-tree", "-r", "-z", "--name-only", "--no-renames", old, new)
        status, out = self.git.run_with_status(*args, ok_statuses=(0, 128))
        return (
            self.files.keys() & parse_nul_separated_paths(out) if status == 0 else set(self.files)
        )

    def _list_stashes(self) -> list[str]:
        _, out = self.git.run_with_status(
            "rev-list", "-g", "refs/stash", "--", ok_statuses=(0, 128)
        )
        return out.decode().split()

    def _find_applied_in_stash(self, stash: str, paths: set[str]) -> list[str]:
        """Return the `paths` in which `stash` contains the applied change."""
        stashed = self._find_applied_in_commit(
            stash, paths & self._find_differing_files(f"{stash}^1", stash)
        )
        status, out = self.git.run_with_status(
            "ls-tree", "-r", "-z", "--name-only", f"{stash}^3", ok_statuses=(0, 128)
        )
        if status == 0:  # the stash has untracked files
            stashed += self._find_applied_in_commit(
                f"{stash}^3", paths & parse_nul_separated_paths(out)
            )
        return stashed

    def _find_applied_in_commit(self, commit: str, paths: Collection[str]) -> list[str]:
        """Return the `paths` in which `commit` contains the applied change, and update `clean`."""
        if not paths:
            return []
        checkout_dir = os.path.join(self.record_dir, "seen")
        names = parse_nul_separated_paths(
            self.git.run("ls-tree", "-r", "-z", "--name-only", commit)
        )
        try:
            check_out_files(self.git, commit, names.intersection(paths), checkout_dir)
            self.clean |= {
                path
                for path in paths
                if fingerprint_file(os.path.join(checkout_dir, path))
                == fingerprint_file(os.path.join(self.repo_root, path))
            }
            return [
                path
                for path in sorted(paths)
                if self._contains_applied_change(os.path.join(checkout_dir, path), path)
            ]
        finally:
            shutil.rmtree(checkout_dir, ignore_errors=True)
            os.remove(f"{checkout_dir}.whole")

    def _contains_applied_change(self, version_path: str, path: str) -> bool:
        """Return whether reverting the applied change would alter this version of the file."""
        number = self.files[path]
        changed_file, actual = self.record.files[number], fingerprint_file(version_path)
        if actual in {changed_file.before, changed_file.after}:
            return actual == changed_file.after
        after = os.path.join(self.record_dir, AFTER_DIR, str(number))
        if not (are_regular_files(actual) and os.path.exists(after)):
            return False
        text = merge_three_way(
            self.git, version_path, after, os.path.join(self.record_dir, "before", str(number))
        )
        return text is not None and text != read_file(version_path)


def parse_nul_separated_paths(raw: bytes) -> set[str]:
    """Parse a NUL-terminated list of paths from git."""
    return {os.fsdecode(path) for path in raw.split(b"\0")[:-1]}


def require_work_tree(repository: Repository) -> str:
    """Return the root of the user's working tree. Raise `environment` if there is none."""
    if repository.work_tree is None:
        raise WaggleError(
            "environment",
            "this is a bare repository, so it has no working tree to apply a change to",
            "Run the command in a clone or worktree, or merge the candidate's commit with git.",
        )
    return repository.work_tree
