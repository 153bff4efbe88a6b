"""Git LFS: commits contain pointers, whose content is in a separate, possibly remote, store."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable

from waggle.git.locate import Repository
from waggle.worktree.commits import FileChange, get_object_sizes, open_common_git, read_blobs

POINTER_BYTES_MAX = 1024
"""The maximum size of a pointer file."""
_POINTER = re.compile(
    rb"version https://git-lfs\.github\.com/spec/.*^oid sha256:([0-9a-f]{64})$",
    re.DOTALL | re.MULTILINE,
)


def parse_pointer_oid(pointer: bytes) -> str | None:
    """Return the object ID in `pointer`, or None if it is not an LFS pointer."""
    match = _POINTER.match(pointer)
    return match[1].decode() if match else None


def get_store_dir(repository: Repository) -> str:
    """Return the directory in which this device stores LFS objects."""
    directory = open_common_git(repository).run_text(
        "config", "--type=path", "--default=lfs", "lfs.storage"
    )
    return os.path.join(repository.common_dir, directory, "objects")


def get_object_path(store: str, oid: str) -> str:
    """Return the path of the object `oid` in `store`."""
    return os.path.join(store, oid[:2], oid[2:4], oid)


def find_pointers(repository: Repository, files: Iterable[FileChange]) -> dict[str, str]:
    """Return the object ID, by path, of each of `files` that is an LFS pointer."""
    regular_files = [change for change in files if change.is_regular_file]
    with_sizes = zip(
        regular_files,
        get_object_sizes(repository, [change.blob for change in regular_files]),
        strict=True,
    )
    small = {change.path: change.blob for change, size in with_sizes if size <= POINTER_BYTES_MAX}
    texts = read_blobs(repository, list(small.values()))
    ids = {path: parse_pointer_oid(texts[blob]) for path, blob in small.items()}
    return {path: oid for path, oid in ids.items() if oid}
