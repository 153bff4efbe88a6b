"""Warns once about Git LFS content in candidates, which `waggle sync` does not transfer."""

from __future__ import annotations

import os
import shlex

import msgspec

from waggle.ranking import candidates
from waggle.space import LocalSpace
from waggle.utils.files import read_cache_file, write_private_file
from waggle.utils.model import Model

MAX_CANDIDATES_SCANNED = 50
"""How many of this device's newest candidates are scanned."""
_REPORTED_FILE = "lfs-told.json"


class LargeContent(Model, frozen=True, kw_only=True):
    """LFS files in this device's candidates that other devices lack until they are pushed."""

    files: list[str]
    command: str
    """The command that pushes them."""


def find_unreported_lfs_content(space: LocalSpace, remote: str) -> LargeContent | None:
    """Return the LFS content of candidates that has not been reported before, if any."""
    if not os.path.isdir(os.path.join(space.repository.common_dir, "lfs")):
        return None
    from waggle.worktree import lfs  # imported lazily: most projects do not use LFS
    from waggle.worktree.commits import list_file_changes, to_display_path

    record_path = os.path.join(space.store_dir, _REPORTED_FILE)
    reported, pointers = read_cache_file(record_path, list[str]) or [], dict[str, str]()
    rows = candidates.list_recent_candidate_commits(
        space.refresh_view(), space.replica, MAX_CANDIDATES_SCANNED
    )
    unreported = [(commit, base) for _, commit, base in rows if commit not in reported]
    store = lfs.get_store_dir(space.repository) if unreported else ""
    for commit, base in unreported:
        if space.objects.is_object_readable(commit) and space.objects.is_object_readable(base):
            changes = list_file_changes(space.repository, base, commit)
            pointers |= lfs.find_pointers(space.repository, changes)
    write_private_file(record_path, msgspec.json.encode([commit for _, commit, _ in rows]).decode())
    available = {
        path: oid
        for path, oid in pointers.items()
        if os.path.exists(lfs.get_object_path(store, oid))
    }
    if not available:
        return None
    argv = ("git", "lfs", "push", "--object-id", remote, *dict.fromkeys(available.values()))
    return LargeContent(files=sorted(map(to_display_path, available)), command=shlex.join(argv))
