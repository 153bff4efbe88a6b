"""Find the packages that a commit adds."""

from __future__ import annotations

import re

from waggle.base.git.locate import Repository
from waggle.isolation.worktree import commits
from waggle.testrunner.changes.commit_files import read_blobs
from waggle.testrunner.ecosystems.packages.formats import find_format, read_dependencies

_PACKAGE_NAME = re.compile(r"[\w@][\w@./:~+-]{0,213}", re.ASCII)
"""Names come from a candidate and end up in reports, so nothing else is listed."""


def list_added_packages(repository: Repository, base: str, commit: str) -> tuple[str, ...]:
    """Return the packages that `commit` adds to the manifests and lock files of `base`.

    Direct dependencies come first, and each group is sorted. A file that is malformed or too
    large contributes nothing.
    """
    changes = [
        (change, file_format.is_lock)
        for change in commits.list_file_changes(repository, base, commit)
        if (file_format := find_format(change.path)) and not change.is_submodule
    ]
    ids = [blob for change, _ in changes for blob in (change.old_blob, change.blob)]
    contents = read_blobs(repository, [blob for blob in ids if blob.strip("0")])

    def collect_names(*, in_base: bool, locked: bool) -> set[str]:
        return {
            name
            for change, is_lock in changes
            if is_lock == locked
            for name in read_dependencies(
                change.path, contents.get(change.old_blob if in_base else change.blob)
            ).names
            if _PACKAGE_NAME.fullmatch(name)
        }

    old_direct = collect_names(in_base=True, locked=False)
    direct = collect_names(in_base=False, locked=False) - old_direct
    indirect = collect_names(in_base=False, locked=True) - collect_names(in_base=True, locked=True)
    return (*sorted(direct), *sorted(indirect - direct - old_direct))
