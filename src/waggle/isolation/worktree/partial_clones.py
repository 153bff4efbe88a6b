"""The files that a sparse, partial clone neither checks out nor has downloaded.

No run has them either. Reading one makes git download it, so searches of a commit skip them.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Mapping

from waggle.base.git.locate import Repository
from waggle.base.git.lookups import is_partial_clone
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import iter_parent_dirs, read_file

CACHED_COMMITS_MAX = 8


def find_absent_paths(repository: Repository, commit: str, blobs: Mapping[str, str]) -> set[str]:
    """Return the absent files among `blobs`, which has blob IDs of `commit` by path.

    A file that a candidate wrote is never absent, wherever it is.
    """
    patterns_path = os.path.join(repository.git_dir, "info", "sparse-checkout")
    if not (os.path.isfile(patterns_path) and is_partial_clone(repository.common_dir)):
        return set()
    missing = _list_missing_objects(repository.git_dir, commit)
    is_omitted = _map_omitted_paths(repository.git_dir, read_file(patterns_path))
    absent = set()
    for path, blob in blobs.items():
        if blob in missing:
            # `commit` may be ahead of the index. A new file goes by its directory.
            known = (item for item in (path, *iter_parent_dirs(path)) if item in is_omitted)
            if is_omitted.get(next(known, "")):
                absent.add(path)
    return absent


@functools.lru_cache(CACHED_COMMITS_MAX)
def _list_missing_objects(git_dir: str, commit: str) -> frozenset[str]:
    """Return the objects of `commit` that had not been downloaded when this was first asked."""
    args = ("rev-list", "--objects", "--quiet", "--missing=print", f"{commit}^{{tree}}")
    return frozenset(row.removeprefix("?") for row in Git(git_dir).run_text(*args).split())


@functools.lru_cache(1)
def _map_omitted_paths(git_dir: str, _patterns: bytes) -> Mapping[str, bool]:
    """Return whether the checkout omits each file and directory in its index entirely.

    The sparse checkout's patterns are an argument so that changing them renews the cache.
    """
    is_omitted: dict[str, bool] = {}
    for row in os.fsdecode(Git(git_dir).run("ls-files", "-t", "-z")).split("\0")[:-1]:
        tag, _, path = row.partition(" ")
        for item in (path, *iter_parent_dirs(path)):
            is_omitted[item] = is_omitted.get(item, True) and tag == "S"
    return is_omitted
