"""The files that a commit changes, with their contents before and after."""

from __future__ import annotations

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.isolation.worktree import commits
from waggle.testrunner.changes.commit_files import read_blobs


class FileEdit(Struct, frozen=True):
    """A changed file. Its content is empty on the side on which it does not exist."""

    path: str
    before: bytes
    after: bytes
    is_new: bool = False


def read_file_edits(repository: Repository, base: str | None, commit: str) -> list[FileEdit]:
    """Return what `commit` changes. The object id stands in for a submodule or an enormous file."""
    changes = commits.list_file_changes(repository, base, commit)
    blobs = [
        blob
        for change in changes
        for blob, mode in ((change.old_blob, change.old_mode), (change.blob, change.mode))
        if mode not in {commits.ABSENT, commits.SUBMODULE}
    ]
    contents = read_blobs(repository, blobs)
    return [
        FileEdit(
            change.path,
            b"" if change.is_new else contents.get(change.old_blob, change.old_blob.encode()),
            b"" if change.is_deleted else contents.get(change.blob, change.blob.encode()),
            change.is_new,
        )
        for change in changes
    ]
