"""The interface to a git repository: an object store, refs and trees.

libgit2.py implements it on disk. The tests have an in-memory implementation and run the same
contract tests on both. Objects may come from untrusted devices, so reads accept a size limit and
trees are parsed here rather than by git. See private_refs.py for refs that are never pushed.
"""

from __future__ import annotations

import os
import re
from abc import abstractmethod
from collections.abc import Mapping, Sequence
from typing import Protocol

from waggle.base.git.object_files import ObjectType as ObjectType  # noqa: PLC0414 - part of this interface
from waggle.base.git.subprocess_git import (
    SEGMENT_OBJECT_BYTES_MAX,
    MissingObjectError,
    TooLargeError,
)
from waggle.base.utils.clock import CONTENT_BYTES_HARD_MAX

PUBLISHED_REF_PREFIXES = ("refs/remotes/", "refs/waggle/")
"""The refs whose commits other devices have: remote-tracking branches and logs."""
RefUpdate = tuple[str, str, str | None]
"""`(name, new, old)` for a compare-and-swap. `old` is None if the ref must not exist."""
TreeEntries = dict[bytes, tuple[bytes, str]]
"""The entries of a tree, mapping each name to its mode and object id."""
_TREE_ROW = re.compile(rb"([0-7]+ [^\0]*\0.{20})|.+", re.DOTALL)
"""Captures one entry of a tree, or else consumes the malformed rest, which keeps this linear."""


class Refs(Protocol):
    """The refs of a repository."""

    @abstractmethod
    def list_refs(self, *prefixes: str) -> dict[str, str]:
        """Return the refs under any of `prefixes`, mapping names to object ids.

        A prefix must end at a path component boundary or with `*`.
        """

    @abstractmethod
    def get(self, name: str) -> str | None: ...

    @abstractmethod
    def compare_and_swap(self, name: str, new: str, old: str | None) -> None:
        """Durably update a ref from `old` to `new`.

        Raise GitFailedError if the ref does not point at `old` or the new object is missing, and
        `busy` if the ref is locked.
        """

    @abstractmethod
    def compare_and_swap_all(self, updates: Sequence[RefUpdate]) -> None:
        """Compare and swap many refs together, like `compare_and_swap`."""

    @abstractmethod
    def set_ref(self, name: str, new: str) -> None:
        """Durably point a local ref at an object, regardless of its current value."""

    @abstractmethod
    def set_refs(self, refs: Mapping[str, str]) -> None:
        """Point local refs at objects. The updates may be lost in a crash."""

    @abstractmethod
    def delete_refs(self, names: Sequence[str]) -> None:
        """Delete refs."""

    @abstractmethod
    def repair_ref(self, name: str) -> None:
        """Remove the stale lock or corrupt file that a crash left for a ref."""

    @abstractmethod
    def fsync_ref(self, name: str) -> None:
        """Make a ref durable in case the process that updated it did not."""


class Repo(Protocol):
    """A git repository. The concrete methods are built on the abstract ones."""

    refs: Refs

    @abstractmethod
    def read_object(self, oid: str, bytes_max: int | None = None) -> tuple[ObjectType, bytes]:
        """Return an object's type and content, or raise MissingObjectError.

        Raise TooLargeError if the header declares more than `bytes_max` bytes. A few KiB of
        compressed zeros expand to 100 MB, and anyone who can push to a remote could send them.
        """

    @abstractmethod
    def write_object(self, kind: ObjectType, data: bytes) -> str:
        """Write an object and return its id. It is durable after `fsync_objects`."""

    @abstractmethod
    def fsync_objects(self, *, reused: bool = True) -> None:
        """Make the written objects durable.

        With `reused`, include objects that already existed. That is unnecessary if they are known
        to have been synced before.
        """

    @abstractmethod
    def is_ancestor(self, older: str, newer: str) -> bool:
        """Return whether `older` is `newer` or one of its ancestors."""

    @abstractmethod
    def list_unpublished_commits(
        self, commits: Sequence[str], excluded: Sequence[str] = ()
    ) -> dict[str, list[str]]:
        """Return `commits` and their ancestors that are not on a remote, in a log or `excluded`.

        The result maps each commit to its parents, oldest first.
        """

    @abstractmethod
    def pin_commits(self, commits: Sequence[str]) -> None:
        """Durably pin commits until a segment references them. Raise `not_found` if incomplete."""

    @abstractmethod
    def unpin_commits(self, commits: Sequence[str]) -> None:
        """Unpin `commits`."""

    @abstractmethod
    def is_gc_running(self) -> bool:
        """Return whether a garbage collection is running that may prune unreferenced objects."""

    # --- derived methods -------------------------------------------------------------------------

    def read_bytes(self, oid: str, bytes_max: int | None = None) -> bytes:
        """Return an object's content. Errors are the same as for `read_object`."""
        return self.read_object(oid, bytes_max)[1]

    def is_commit(self, oid: str) -> bool:
        """Return whether `oid` is a commit within the size limit. May raise MissingObjectError."""
        try:
            return self.read_object(oid, SEGMENT_OBJECT_BYTES_MAX)[0] == "commit"
        except TooLargeError:
            return False  # ordinary commits are small; larger ones travel only through git

    def is_object_readable(self, oid: str) -> bool:
        try:
            self.read_object(oid)
        except MissingObjectError:
            return False
        return True

    def read_file(self, commit: str, path: str, bytes_max: int = CONTENT_BYTES_HARD_MAX) -> bytes:
        """Return the content of `path` in `commit`, or raise MissingObjectError.

        Raise TooLargeError if the file exceeds `bytes_max`, or if the commit or a tree on the path
        exceeds SEGMENT_OBJECT_BYTES_MAX.
        """
        try:
            data = self.read_bytes(commit, SEGMENT_OBJECT_BYTES_MAX)
        except MissingObjectError as error:
            raise MissingObjectError(f"{commit}:{path}") from error
        return self.read_file_in_raw_commit(commit, data, path, bytes_max)

    def read_file_in_raw_commit(self, commit: str, data: bytes, path: str, bytes_max: int) -> bytes:
        """Return a file like `read_file`, for a caller that already has the commit's `data`."""
        try:
            oid, mode = data[5:45].decode(), TREE_MODE
            for name in path.split("/"):
                mode, oid = parse_tree(self.read_bytes(oid, SEGMENT_OBJECT_BYTES_MAX))[
                    os.fsencode(name)
                ]
            if mode == TREE_MODE:
                raise KeyError(path)
            return self.read_bytes(oid, bytes_max)
        except TooLargeError:
            raise
        except (KeyError, ValueError, MissingObjectError) as error:
            raise MissingObjectError(f"{commit}:{path}") from error

    def write_blob(self, data: bytes) -> str:
        return self.write_object("blob", data)

    def write_commit(self, data: bytes) -> str:
        """Write a raw commit object and return its id."""
        return self.write_object("commit", data)

    def write_tree(self, files: Mapping[str, bytes]) -> str:
        """Write a tree for `files`, keyed by slash-separated paths, and return its id."""
        tree_entries: TreeEntries = {}
        subtrees: dict[str, dict[str, bytes]] = {}
        for path, data in files.items():
            name, slash, rest = path.partition("/")
            if slash:
                subtrees.setdefault(name, {})[rest] = data
            else:
                tree_entries[os.fsencode(name)] = BLOB_MODE, self.write_blob(data)
        for name, subtree_files in subtrees.items():
            tree_entries[os.fsencode(name)] = TREE_MODE, self.write_tree(subtree_files)
        return self.write_object("tree", encode_tree(tree_entries))


BLOB_MODE, TREE_MODE = b"100644", b"40000"
"""The only modes in waggle's own trees: regular files and directories."""
_NON_GRAPHIC_BYTES = re.compile(rb"[^!-~]+")


def parse_plain_tree(tree: bytes) -> list[tuple[bool, str]]:
    """Return `(is_tree, oid)` for each entry of one of waggle's trees, or raise ValueError.

    Such a tree has only directories and regular files, with unique names in git's order. It has no
    name that fsck might reject (fsck.c, fsck_tree), because a host would then reject the push.
    """
    parsed = parse_tree(tree)
    is_plain = all(mode in {TREE_MODE, BLOB_MODE} for mode, _ in parsed.values()) and all(
        map(_is_safe_name, parsed)
    )
    if not is_plain or encode_tree(parsed) != tree:
        raise ValueError("the tree contains something other than regular files and directories")
    return [(mode == TREE_MODE, oid) for mode, oid in parsed.values()]


def _is_safe_name(name: bytes) -> bool:
    """Return whether no platform treats `name` as a path, as `.git` or as a special git file.

    This is stricter than git, because HFS+ ignores some non-ASCII characters and NTFS has short
    names. Files that it excludes are transferred through git instead.
    """
    normalized = _NON_GRAPHIC_BYTES.sub(b"", name).lower()
    is_path = not name or name in {b".", b".."} or b"/" in name or b"\\" in name
    return not is_path and len(name) <= 255 and not normalized.startswith((b".git", b"git~"))


def encode_tree(tree_entries: TreeEntries) -> bytes:
    """Encode a tree object. Git sorts a directory as if its name ended with a slash."""
    ordered = sorted(
        tree_entries.items(), key=lambda item: item[0] + b"/" * (item[1][0] == TREE_MODE)
    )
    return b"".join(
        b"%b %b\0%b" % (mode, name, bytes.fromhex(oid)) for name, (mode, oid) in ordered
    )


def parse_tree(tree: bytes) -> TreeEntries:
    """Return the entries of a tree object, or raise ValueError if it is malformed."""
    return {name: (mode, oid) for name, mode, oid in map(parse_tree_row, split_tree_rows(tree))}


def split_tree_rows(tree: bytes) -> list[bytes]:
    """Return the unparsed entries of a tree object, or raise ValueError if it is malformed."""
    rows: list[bytes] = _TREE_ROW.findall(tree)
    if rows and not rows[-1]:
        raise ValueError("not a tree")
    return rows


def parse_tree_row(row: bytes) -> tuple[bytes, bytes, str]:
    """Return the name, mode and object id in a result of `split_tree_rows`."""
    mode, _, name = row[:-21].partition(b" ")
    return name, mode, row[-20:].hex()
