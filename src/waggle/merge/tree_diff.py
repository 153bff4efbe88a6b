"""Compute the differences between many pairs of commits with few git processes.

Trees are compared level by level, and each pair of directories only once however often it occurs.
Entries are counted before they are listed, because candidates come from other devices and a few
hundred bytes can expand to a hundred million files (see worktree/commits.py).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from waggle.errors import DamagedError, WaggleError
from waggle.git.libgit2 import OID_CHARS, Objects
from waggle.git.repo import TREE_MODE, ObjectType, Repo
from waggle.git.subprocess_git import EMPTY_TREE, Git, MissingObjectError
from waggle.utils.ids import is_hex
from waggle.worktree.commits import ABSENT, CHANGED_MAX, DEPTH_MAX, FILES_MAX

_TREE_MODE = TREE_MODE.decode().zfill(len(ABSENT))

PAIRS_MAX = 1000
"""The maximum number of tree pairs that one git process compares."""

ObjectPair = tuple[str, str]
"""Two commits, or two trees: before and after."""


class FileEntry(NamedTuple):
    """A tree entry that is not a directory: a file, a symbolic link or a submodule."""

    mode: str
    blob: str

    @property
    def is_regular_file(self) -> bool:
        """Whether it is a regular file, executable or not."""
        return self.mode.startswith("100")


FileVersions = tuple[FileEntry | None, FileEntry | None]
"""A file before and after a change, with None where it does not exist."""
_DiffEntry = tuple[bytes, FileVersions, ObjectPair | None]
"""A changed name in a tree, with its file versions and its pair of subtrees."""


class TreeDiff:
    """The files that differ between two commits."""

    def __init__(self, files: Mapping[str, FileVersions]) -> None:
        self.files = files
        """Keyed by `/`-separated path from the root. Invalid UTF-8 is surrogate-escaped."""


def iter_parent_dirs(path: str) -> Iterator[str]:
    """Yield the directories that contain `path`, each ending with `/`."""
    index = path.find("/")
    while index >= 0:
        yield path[: index + 1]
        index = path.find("/", index + 1)


def diff_commit_pairs(repo: Objects, pairs: Sequence[ObjectPair]) -> list[TreeDiff | None]:
    """Return the diff of each pair of commits, or None for a pair whose diff is too large.

    Raise MissingObjectError or GitFailedError if git lacks an object, and `limit` if all the diffs
    together are too large.
    """
    trees = {commit: read_tree_id(repo, commit) for pair in pairs for commit in pair}
    root_pairs = [(trees[before], trees[after]) for before, after in pairs]
    entries_by_pair: dict[ObjectPair, list[_DiffEntry]] = {}
    pending, entry_count = [*dict.fromkeys(root_pairs)], 0
    for _ in range(DEPTH_MAX):
        subtrees = dict[ObjectPair, None]()
        for start in range(0, len(pending), PAIRS_MAX):
            batch = _compare_trees(repo.git, pending[start : start + PAIRS_MAX])
            entries_by_pair.update(batch)
            subtrees.update((pair, None) for row in batch.values() for _, _, pair in row if pair)
            entry_count += sum(map(len, batch.values()))
            if entry_count > FILES_MAX:
                raise WaggleError(
                    "limit",
                    f"more than {FILES_MAX} files and directories differ",
                    "Nothing was written. Leave out the candidates that contain that many files.",
                )
        pending = [pair for pair in subtrees if pair not in entries_by_pair]
        if not pending:
            break
    return [
        TreeDiff(dict(_iter_changed_files(entries_by_pair, root_pair, "")))
        if _is_diff_within_limits(entries_by_pair, root_pair)
        else None
        for root_pair in root_pairs
    ]


def read_tree_id(repo: Repo, commit: str) -> str:
    """Return the id of a commit's tree, or raise MissingObjectError."""
    kind, data = repo.read_object(commit)
    tree = data[5:45].decode(errors="replace")
    if kind != "commit" or not is_hex(tree, OID_CHARS):
        raise make_malformed_object_error(commit, "commit")
    return tree


def make_malformed_object_error(oid: str, kind: ObjectType) -> DamagedError:
    """Return the error for an object that is not a valid one of its `kind`."""
    return DamagedError(
        "damaged",
        f"the object {oid[:12]} is not a valid {kind}",
        "Nothing was merged. `git fsck` shows what is wrong with it.",
    )


def list_changed_files(git: Git, old_tree: str, new_tree: str) -> dict[str, FileEntry | None]:
    """Return what `new_tree` has at each changed path; the difference must be of bounded size."""
    options = ("-r", "-z", "--no-abbrev", "--no-renames", "--ignore-submodules=none")
    fields = git.run("diff-tree", *options, old_tree, new_tree).split(b"\0")
    return {
        path.decode(errors="surrogateescape"): _parse_diff_entry(path, row.decode())[1][1]
        for row, path in zip(fields[::2], fields[1::2], strict=False)
    }


def _compare_trees(git: Git, pairs: Sequence[ObjectPair]) -> dict[ObjectPair, list[_DiffEntry]]:
    """Return the top-level entries that differ for each pair of trees."""
    request = "".join(f"{old} {new}\n" for old, new in pairs).encode()
    options = ("--stdin", "-z", "--no-abbrev", "--no-renames", "--ignore-submodules=none")
    fields = git.run("diff-tree", *options, data=request).split(b"\0")
    entries_by_pair: dict[ObjectPair, list[_DiffEntry]] = {}
    entries = list[_DiffEntry]()
    for meta, name in zip(fields[::2], [*fields[1::2], b""], strict=True):
        heads, colon, row = meta.partition(b":")
        for head in heads.decode().split("\n")[:-1]:
            old, new = head.split(" ")
            entries = entries_by_pair[old, new] = []
        if row:
            entries.append(_parse_diff_entry(name, (colon + row).decode()))
    for old, new in pairs:
        if (
            old,
            new,
        ) not in entries_by_pair:  # git skips a pair that it cannot read, and still exits with 0
            raise MissingObjectError(f"{old} or {new}")
    return entries_by_pair


def _parse_diff_entry(name: bytes, row: str) -> _DiffEntry:
    mode, new_mode, blob, new_blob, _ = row[1:].split(" ")
    versions = parse_file_entry(mode, blob), parse_file_entry(new_mode, new_blob)
    if _TREE_MODE not in {mode, new_mode}:
        return name, versions, None
    return (
        name,
        versions,
        (
            blob if mode == _TREE_MODE else EMPTY_TREE,
            new_blob if new_mode == _TREE_MODE else EMPTY_TREE,
        ),
    )


def parse_file_entry(mode: str, blob: str) -> FileEntry | None:
    """Return the file of a tree entry with a six-digit `mode`, or None if it has no file."""
    if mode in {ABSENT, _TREE_MODE}:
        return None
    if mode.startswith("100"):  # old versions of git kept more of a file's permissions
        mode = "100755" if int(mode, 8) & 0o100 else "100644"
    return FileEntry(mode, blob)


def _is_diff_within_limits(
    entries_by_pair: Mapping[ObjectPair, Sequence[_DiffEntry]], root_pair: ObjectPair
) -> bool:
    """Return whether the diff of two trees is small enough to list."""
    pairs, count = Counter({root_pair: 1}), 0
    for _ in range(DEPTH_MAX):
        subtrees = Counter[ObjectPair]()
        for pair, occurrences in pairs.items():
            entries = entries_by_pair.get(pair)
            if entries is None:
                return False
            count += occurrences * len(entries)
            for _, _, subtree in entries:
                if subtree:
                    subtrees[subtree] += occurrences
        if count > CHANGED_MAX:
            return False
        if not subtrees:
            return True
        pairs = subtrees
    return False


def _iter_changed_files(
    entries_by_pair: Mapping[ObjectPair, Sequence[_DiffEntry]], pair: ObjectPair, directory: str
) -> Iterator[tuple[str, FileVersions]]:
    for name, versions, subtrees in entries_by_pair.get(pair, ()):
        path = directory + name.decode(errors="surrogateescape")
        if versions != (None, None) and versions[0] != versions[1]:
            yield path, versions
        if subtrees:
            yield from _iter_changed_files(entries_by_pair, subtrees, f"{path}/")
