"""The commits of a range, and which earlier ones each of them needs."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Literal

from msgspec import Struct

DependencyMode = Literal["lines", "none", "chain"]
SUBMODULE_MODE = "160000"


class BenchmarkError(Exception):
    """The benchmark cannot measure; the message says why."""


class FileChange(Struct, frozen=True, kw_only=True):
    """One changed file. The content is None where the file does not exist."""

    path: str
    old: bytes | None
    new: bytes | None
    mode: str = "100644"


class Commit(Struct, frozen=True, kw_only=True):
    """An upstream commit, as a change to its first parent."""

    id: str
    parent: str
    message: str
    changes: tuple[FileChange, ...]

    @property
    def subject(self) -> str:
        """The first line of the message."""
        return self.message.partition("\n")[0].strip()


def build_environment() -> dict[str, str]:
    """Return this process's environment without the user's git and waggle settings."""
    kept = {name: text for name, text in os.environ.items() if not name.startswith("GIT_")}
    return {
        **{name: text for name, text in kept.items() if not name.startswith("WAGGLE_")},
        "GIT_CONFIG_GLOBAL": os.devnull,
        "GIT_CONFIG_NOSYSTEM": "1",
    }


def read_git_bytes(repository: Path, *arguments: str) -> bytes:
    """Run git in `repository` and return its output."""
    process = subprocess.run(
        ["git", *arguments],
        cwd=repository,
        env=build_environment(),
        capture_output=True,
        check=False,
    )
    if process.returncode:
        error = process.stderr.decode(errors="replace").strip()
        raise BenchmarkError(f"`git {' '.join(arguments)}` failed in {repository}: {error}")
    return process.stdout


def run_git(repository: Path, *arguments: str) -> str:
    """Run git in `repository` and return its output as stripped text."""
    return read_git_bytes(repository, *arguments).decode(errors="replace").strip()


def read_commits(clone: Path, revision_range: str) -> list[Commit]:
    """Return the first-parent commits of `revision_range` that change a file, oldest first."""
    start, separator, _ = revision_range.partition("..")
    if not start or not separator:
        raise BenchmarkError(f"{revision_range!r} is not a range; write it as BASE..TIP")
    listed = run_git(clone, "rev-list", "--first-parent", "--reverse", revision_range, "--")
    commits = [_read_commit(clone, commit_id) for commit_id in listed.split()]
    commits = [commit for commit in commits if commit.changes]
    if not commits:
        raise BenchmarkError(f"{revision_range} has no commit that changes a file")
    return commits


def _read_commit(clone: Path, commit_id: str) -> Commit:
    def read_blob(blob_id: str) -> bytes | None:
        return read_git_bytes(clone, "cat-file", "blob", blob_id) if blob_id.strip("0") else None

    parent = run_git(clone, "rev-parse", f"{commit_id}^")
    raw = read_git_bytes(clone, "diff-tree", "-r", "-z", "--no-renames", parent, commit_id)
    fields = os.fsdecode(raw).split("\0")[:-1]
    changes = []
    for header, path in zip(fields[::2], fields[1::2], strict=True):
        old_mode, mode, old_id, new_id, _ = header.lstrip(":").split()
        if SUBMODULE_MODE in {old_mode, mode}:
            raise BenchmarkError(f"{commit_id[:8]} changes a submodule; choose another range")
        changes.append(
            FileChange(path=path, old=read_blob(old_id), new=read_blob(new_id), mode=mode)
        )
    message = run_git(clone, "log", "-1", "--format=%B", commit_id)
    return Commit(id=commit_id, parent=parent, message=message, changes=tuple(changes))


def infer_dependencies(commits: Sequence[Commit], mode: DependencyMode) -> list[list[int]]:
    """Return the indexes of the commits that each commit depends on.

    With `lines`, a commit depends on an earlier one if undoing that one conflicts with it.
    """
    if mode == "none":
        return [[] for _ in commits]
    if mode == "chain":
        return [[index - 1] if index else [] for index in range(len(commits))]
    return [
        [index for index, earlier in enumerate(commits[:end]) if _builds_on(commit, earlier)]
        for end, commit in enumerate(commits)
    ]


def _builds_on(later: Commit, earlier: Commit) -> bool:
    earlier_changes = {change.path: change for change in earlier.changes}
    for change in later.changes:
        if previous := earlier_changes.get(change.path):
            undone = merge_contents(change.old, previous.new, previous.old)
            if merge_contents(undone, change.old, change.new) is None:
                return True
    return False


def merge_contents(ours: bytes | None, base: bytes | None, theirs: bytes | None) -> bytes | None:
    """Merge three versions of a file with git; return None if one is missing or they conflict."""
    if ours is None or base is None or theirs is None:
        return None
    with tempfile.TemporaryDirectory() as directory:
        paths = [Path(directory, name) for name in ("ours", "base", "theirs")]
        for path, content in zip(paths, (ours, base, theirs), strict=True):
            path.write_bytes(content)
        process = subprocess.run(
            ["git", "merge-file", "-p", *paths], cwd=directory, capture_output=True, check=False
        )
    return None if process.returncode else process.stdout
