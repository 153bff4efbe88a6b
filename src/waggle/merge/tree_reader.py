"""Find files and directories in the trees of commits, reading each tree only once."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache, partial
from typing import NamedTuple

from waggle.git.repo import Repo, parse_tree
from waggle.merge.tree_diff import (
    FileEntry,
    make_malformed_object_error,
    parse_file_entry,
    read_tree_id,
)

CACHED_TREES_MAX = 16_384


class Listing(NamedTuple):
    """The entries of one directory, by name."""

    files: Mapping[str, FileEntry]
    directories: Mapping[str, str]


_EMPTY = Listing({}, {})


class TreeReader:
    """Reads the trees of one repository. Directory paths end with `/`; the root is empty."""

    def __init__(self, repo: Repo) -> None:
        self._find_root = lru_cache(CACHED_TREES_MAX)(partial(read_tree_id, repo))
        self._read_listing = lru_cache(CACHED_TREES_MAX)(partial(_read_listing, repo))

    def find_directory(self, commit: str, directory: str) -> str | None:
        """Return the tree id of `directory` in `commit`, or None if there is none."""
        tree: str | None = self._find_root(commit)
        for name in directory.split("/")[:-1]:
            tree = self._read_listing(tree).directories.get(name) if tree else None
        return tree

    def list_directory(self, commit: str, directory: str) -> Listing:
        """Return the entries of `directory` in `commit`; a missing directory has none."""
        tree = self.find_directory(commit, directory)
        return self._read_listing(tree) if tree else _EMPTY

    def find_file(self, commit: str, path: str) -> FileEntry | None:
        """Return the file at `path` in `commit`, or None if there is none."""
        directory, slash, name = path.rpartition("/")
        return self.list_directory(commit, directory + slash).files.get(name)


def _read_listing(repo: Repo, tree: str) -> Listing:
    kind, data = repo.read_object(tree)
    if kind != "tree":
        raise make_malformed_object_error(tree, "tree")
    files, directories = dict[str, FileEntry](), dict[str, str]()
    try:
        for raw_name, (mode, oid) in parse_tree(data).items():
            name = raw_name.decode(errors="surrogateescape")
            if file := parse_file_entry(mode.decode().zfill(6), oid):
                files[name] = file
            else:
                directories[name] = oid
    except ValueError as error:
        raise make_malformed_object_error(tree, "tree") from error
    return Listing(files, directories)
