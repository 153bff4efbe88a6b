"""Find files that git would refuse to check out, or that a host would reject in a push."""

from __future__ import annotations

import re
from collections.abc import Collection

from waggle.base.git.libgit2 import Objects
from waggle.base.git.lookups import filter_present_blobs, is_partial_clone
from waggle.base.git.pack import Pack
from waggle.base.git.scratch import open_scratch_repository
from waggle.base.git.subprocess_git import TooLargeError
from waggle.base.git.trees import TreeBuilder

GITLINK = "160000"
"""The mode of a submodule."""
CHECKED_BYTES_MAX = 8 * 1024 * 1024
"""A larger .gitmodules or .gitattributes file is refused without being read."""

# Names that git rejects on at least one platform (read-cache.c, verify_path).
_IGNORED_BY_HFS = re.compile("[\u200c-\u200f\u202a-\u202e\u206a-\u206f\ufeff]")
_GIT_DIRECTORY = re.compile(r"(?is)(\.git|git~1)[ .]*(:.*)?")
_READ_BY_FSCK = re.compile(r"(?i)\.gitmodules|\.gitattributes|~\d")
"""Matches the files whose type and content fsck examines, and their short names on NTFS."""


def is_forbidden_path(path: str) -> bool:
    """Return whether any platform would treat a component of `path` as `.git` or `..`."""
    visible = _IGNORED_BY_HFS.sub("", path)
    return any(name in {"", ".", ".."} for name in visible.split("/")) or any(
        map(_GIT_DIRECTORY.fullmatch, re.split(r"[/\\]", visible))
    )


def needs_fsck(path: str) -> bool:
    """Return whether fsck may have rules for the type or content of the file at `path`."""
    return _READ_BY_FSCK.search(_IGNORED_BY_HFS.sub("", path)) is not None


def passes_fsck(objects: Objects, path: str, mode: str, oid: str, data: bytes | None) -> bool:
    """Return whether git accepts this file in a tree. Pass `data` for an unwritten blob."""
    pack, root = Pack(), TreeBuilder(objects)
    if mode != GITLINK:
        try:
            pack.add("blob", objects.read_bytes(oid, CHECKED_BYTES_MAX) if data is None else data)
        except TooLargeError:  # an ordinary large file may merely have "~1" in its name
            return ".git" not in path.lower()
    root.set_entry(path.encode(errors="surrogateescape"), mode.encode(), oid)
    root.write(pack)
    with open_scratch_repository(objects.common_dir) as scratch:
        return scratch.passes_fsck(pack)


def find_missing_blobs(objects: Objects, oids: Collection[str]) -> set[str]:
    """Return the ids in `oids` that are not blobs in the repository.

    A partial clone is not checked, because it may lack blobs and querying them would fetch them.
    """
    if not oids or is_partial_clone(objects.common_dir):
        return set()
    return set(oids) - filter_present_blobs(objects.git, oids)
