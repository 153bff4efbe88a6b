"""Find files and directories in the trees of commits, reading each tree only once."""

from __future__ import annotations

from functools import lru_cache, partial

from waggle.base.git.repo import Repo
from waggle.base.git.subprocess_git import EMPTY_TREE
from waggle.isolation.merge.tree_diff import (
    FileEntry,
    Listing,
    build_listing,
    read_tree_id,
    read_tree_rows,
)

CACHED_TREES_MAX = 16_384


class TreeReader:
    """Reads the trees of one repository. Directory paths end with `/`; the root is empty."""

    def __init__(self, repo: Repo) -> None:
        self._find_root = lru_cache(CACHED_TREES_MAX)(partial(read_tree_id, repo))
        self._read_listing = lru_cache(CACHED_TREES_MAX)(
            lambda tree: build_listing(read_tree_rows(repo, tree))
        )

    def find_directory(self, commit: str, directory: str) -> str | None:
        """Return the tree id of `directory` in `commit`, or None if there is none."""
        tree: str | None = self._find_root(commit)
        for name in directory.split("/")[:-1]:
            tree = self._read_listing(tree).directories.get(name) if tree else None
        return tree

    def list_directory(self, commit: str, directory: str) -> Listing:
        """Return the entries of `directory` in `commit`; a missing directory has none."""
        return self._read_listing(self.find_directory(commit, directory) or EMPTY_TREE)

    def find_file(self, commit: str, path: str) -> FileEntry | None:
        """Return the file at `path` in `commit`, or None if there is none."""
        directory, slash, name = path.rpartition("/")
        return self.list_directory(commit, directory + slash).files.get(name)
