"""Takes an applied change out of git's index, and keeps whatever else the user has staged."""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.subprocess_git import EMPTY_TREE, Git, GitFailedError
from waggle.base.utils.files import iter_parent_dirs, write_file
from waggle.isolation.worktree.atomic_replace import NO_FILE, fingerprint_file
from waggle.isolation.worktree.commits import ABSENT, FileChange, format_paths, parse_raw_diff
from waggle.isolation.worktree.undo_log import (
    AFTER_DIR,
    TEMP_INDEX_CONFIG,
    AppliedRecord,
    ChangedFile,
    are_regular_files,
    merge_three_way,
)

_MODES = {"file": "100644", "program": "100755", "link": "120000"}
"""Git's mode for each kind of file that a fingerprint names."""
_PATHS_IN_COMMAND_MAX = 10


class _IndexEntry(Struct, frozen=True):
    mode: str
    blob: str


def unstage_applied_change(git: Git, record_dir: str, record: AppliedRecord) -> list[str]:
    """Revert the change of `record` in the index, and return the paths in which it was staged.

    Raise `would_lose`, without changing anything, if it cannot be told from other staged changes.
    """
    head = git.find_commit("HEAD") or EMPTY_TREE
    args = ("diff-index", "--cached", "--raw", "--no-abbrev", "--no-renames", "-z")
    # A path with a merge conflict has no staged version, and git refuses to commit it.
    staged = parse_raw_diff(git.run(*args, "--diff-filter=u", head, "--"))
    _refuse_staged_respellings(staged, record)
    numbers = {os.fsdecode(file.path): number for number, file in enumerate(record.files)}
    staged = [change for change in staged if change.path in numbers and not change.is_submodule]
    if not staged:
        return []
    planner = _IndexPlanner(git, record_dir)
    try:
        planner.check_out_versions(staged)
        for change in staged:
            number = numbers[change.path]
            planner.plan_file(change, record.files[number], str(number))
    finally:
        shutil.rmtree(planner.directory, ignore_errors=True)
    if planner.conflicts:
        raise _build_refusal("staged with other changes to the same lines", planner.conflicts)
    if not planner.entries:
        return []
    try:
        git.run("update-index", "-z", "--index-info", data=_format_entries(planner.entries))
    except GitFailedError as error:
        # For a locked index, only git's first line names the lock file.
        reason = error.stderr.strip().partition("\n")[0].removesuffix(".")
        raise WaggleError(
            "environment",
            f"cannot unstage the change: {reason or error.message}",
            "Nothing was changed. Fix the error that git reports, then repeat the command.",
        ) from error
    return list(planner.entries)


def _refuse_staged_respellings(staged: Sequence[FileChange], record: AppliedRecord) -> None:
    """Raise `would_lose` if a rename is staged whose two names are one file on this disk."""
    respellings = record.decode_respellings()
    names = {*respellings, *respellings.values()}
    renamed = [
        change.path
        for change in staged
        if (change.is_new or change.is_deleted)
        and not names.isdisjoint((change.path, *iter_parent_dirs(change.path)))
    ]
    if renamed:
        raise _build_refusal("staged under another spelling of their name", renamed)


def _build_refusal(problem: str, paths: Sequence[str]) -> WaggleError:
    command = "git reset -q"
    if len(paths) <= _PATHS_IN_COMMAND_MAX and all(path.isprintable() for path in paths):
        command += f" -- {shlex.join(f':(top,literal){path}' for path in paths)}"
    return WaggleError(
        "would_lose",
        f"the change was not undone, because these files are {problem}: {format_paths(paths)}",
        f"Nothing was changed. Unstage with `{command}`, then repeat the command.",
    )


def _format_entries(entries: Mapping[str, _IndexEntry]) -> bytes:
    # Removals come first, since a file may take the place of a directory.
    ordered = sorted(entries.items(), key=lambda item: item[1].mode)
    return b"".join(
        os.fsencode(f"{entry.mode} {entry.blob}\t{path}") + b"\0" for path, entry in ordered
    )


def _get_mode(fingerprint: str) -> str:
    return _MODES.get(fingerprint.partition(" ")[0], ABSENT)


def _has_same_content(first: str, second: str) -> bool:
    """Compare two fingerprints without the executable bit, which git may be set to ignore."""
    return first.partition(" ")[2] == second.partition(" ")[2]


class _IndexPlanner:
    """Works out the index entries without the applied change.

    The record has files as they are checked out, so the index is compared in that form too.
    """

    def __init__(self, git: Git, record_dir: str) -> None:
        self._git = git
        self._record_dir = record_dir
        self.directory = os.path.join(record_dir, "staged")
        self.entries: dict[str, _IndexEntry] = {}
        self.conflicts: list[str] = []

    def check_out_versions(self, staged: Sequence[FileChange]) -> None:
        """Write the committed and the staged version of each file to the directory."""
        shutil.rmtree(self.directory, ignore_errors=True)  # left by an interrupted undo
        os.mkdir(self.directory)
        committed = {item.path: _IndexEntry(item.old_mode, item.old_blob) for item in staged}
        indexed = {item.path: _IndexEntry(item.mode, item.blob) for item in staged}
        for name, entries in (("head", committed), ("index", indexed)):
            prefix = os.path.join(self.directory, name)
            env = {"GIT_INDEX_FILE": f"{prefix}.index"}
            fill = ("update-index", "-z", "--index-info")
            self._git.run(*TEMP_INDEX_CONFIG, *fill, data=_format_entries(entries), env=env)
            self._git.run(
                *TEMP_INDEX_CONFIG, "checkout-index", "-a", f"--prefix={prefix}/", env=env
            )

    def plan_file(self, change: FileChange, file: ChangedFile, name: str) -> None:
        """Plan the entry of the staged `change`, whose `file` has `name` in the record."""
        staged_path = os.path.join(self.directory, "index", change.path)
        before = os.path.join(self._record_dir, "before", name)
        after = os.path.join(self._record_dir, AFTER_DIR, name)
        staged = fingerprint_file(staged_path)
        mode = change.mode
        if mode == _get_mode(file.after) != _get_mode(file.before):
            mode = _get_mode(file.before)

        if _has_same_content(staged, file.before):
            entry = _IndexEntry(mode, change.blob)
        elif file.before == NO_FILE and (
            _has_same_content(staged, file.after) or _is_placeholder(staged_path)
        ):
            entry = _IndexEntry(ABSENT, change.blob)
        elif _has_same_content(staged, file.after) and os.path.lexists(before):
            entry = _IndexEntry(mode, self._store_blob(change, before))
        elif NO_FILE in {staged, file.after}:  # only one of the user and the change has removed it
            return
        elif (text := self._merge(staged_path, after, before)) is not None:
            write_file(staged_path, text)
            entry = _IndexEntry(mode, self._store_blob(change, staged_path))
        else:
            self.conflicts.append(change.path)
            return
        if entry != _IndexEntry(change.mode, change.blob):
            self.entries[change.path] = entry

    def _merge(self, staged: str, after: str, before: str) -> bytes | None:
        if not are_regular_files(*map(fingerprint_file, (staged, after, before))):
            return None
        return merge_three_way(self._git, staged, after, before)

    def _store_blob(self, change: FileChange, source: str) -> str:
        """Return the blob that `git add` would store for `source` at the path of `change`."""
        committed = fingerprint_file(os.path.join(self.directory, "head", change.path))
        if _has_same_content(fingerprint_file(source), committed):
            return change.old_blob
        if os.path.islink(source):
            target = os.fsencode(os.readlink(source))
            return self._git.run("hash-object", "-w", "--stdin", data=target).decode().strip()
        args = ("hash-object", "-w", f"--path={change.path}", "--", source)
        return self._git.run(*TEMP_INDEX_CONFIG, *args).decode().strip()


def _is_placeholder(path: str) -> bool:
    """Return whether the staged version `path` is empty, as after `git add --intent-to-add`."""
    return os.lstat(path).st_size == 0
