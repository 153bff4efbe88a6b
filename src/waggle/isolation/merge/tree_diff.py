"""Compute the difference between two commits without starting a process.

Trees are compared level by level, and each pair of directories only once however often it occurs.
The comparison stops at a limit, because candidates come from other devices and a few hundred bytes
can expand to a hundred million files (see worktree/commits.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import product
from typing import NamedTuple

from waggle.base.errors import DamagedError
from waggle.base.git.object_files import OID_CHARS
from waggle.base.git.repo import TREE_MODE, ObjectType, Repo, parse_tree_row, split_tree_rows
from waggle.base.git.subprocess_git import EMPTY_TREE, Git
from waggle.base.utils.ids import is_hex
from waggle.isolation.worktree.commits import ABSENT, CHANGED_MAX, DEPTH_MAX, FILES_MAX

_TREE_MODE = TREE_MODE.decode().zfill(len(ABSENT))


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
TreeDiff = Mapping[str, FileVersions]
"""The files that differ, by `/`-separated path. Invalid UTF-8 is surrogate-escaped."""


class Listing(NamedTuple):
    """The entries of one directory, by name."""

    files: Mapping[str, FileEntry]
    directories: Mapping[str, str]


def iter_parent_dirs(path: str) -> Iterator[str]:
    """Yield the directories that contain `path`, each ending with `/`."""
    index = path.find("/")
    while index >= 0:
        yield path[: index + 1]
        index = path.find("/", index + 1)


def diff_commits(repo: Repo, before: str, after: str) -> TreeDiff | None:
    """Return the diff between two commits, or None if it is too large.

    Raise WaggleError if an object is missing or corrupt.
    """
    directories_by_pair = {(read_tree_id(repo, before), read_tree_id(repo, after)): [""]}
    files: dict[str, FileVersions] = {}
    changed = visited = 0
    for _ in range(DEPTH_MAX):
        next_level: dict[ObjectPair, list[str]] = {}
        for pair, directories in directories_by_pair.items():
            old_rows, new_rows = (read_tree_rows(repo, tree) for tree in pair)
            old, new = build_listing(old_rows - new_rows), build_listing(new_rows - old_rows)
            file_names = old.files.keys() | new.files.keys()
            directory_names = old.directories.keys() | new.directories.keys()
            changed += len(directories) * (len(file_names) + len(directory_names))
            visited += len(old_rows) + len(new_rows)
            if changed > CHANGED_MAX or visited > 2 * FILES_MAX:
                return None
            for directory, name in product(directories, file_names):
                if old.files.get(name) != new.files.get(name):
                    files[directory + name] = old.files.get(name), new.files.get(name)
            for directory, name in product(directories, directory_names):
                subtrees = (
                    old.directories.get(name, EMPTY_TREE),
                    new.directories.get(name, EMPTY_TREE),
                )
                next_level.setdefault(subtrees, []).append(f"{directory}{name}/")
        if not next_level:
            return dict(sorted(files.items()))
        directories_by_pair = next_level
    return None


def read_tree_rows(repo: Repo, tree: str) -> set[bytes]:
    """Return the unparsed entries of a tree. Raise WaggleError if it is missing or corrupt."""
    kind, data = ("tree", b"") if tree == EMPTY_TREE else repo.read_object(tree)
    with suppress(ValueError):  # reported below
        if kind == "tree":
            return set(split_tree_rows(data))
    raise make_malformed_object_error(tree, "tree")


def build_listing(rows: Iterable[bytes]) -> Listing:
    """Separate the files in `rows` from the directories."""
    files, directories = dict[str, FileEntry](), dict[str, str]()
    for raw_name, mode, oid in sorted(map(parse_tree_row, rows)):  # a tree may repeat a name
        name = raw_name.decode(errors="surrogateescape")
        if file := parse_file_entry(mode.decode().zfill(len(ABSENT)), oid):
            files[name] = file
        else:
            directories[name] = oid
    return Listing(files, directories)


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
    rows = (row.decode().split(" ") for row in fields[:-1:2])
    return {
        path.decode(errors="surrogateescape"): parse_file_entry(mode, blob)
        for (_, mode, _, blob, _), path in zip(rows, fields[1::2], strict=True)
    }


def parse_file_entry(mode: str, blob: str) -> FileEntry | None:
    """Return the file of a tree entry with a six-digit `mode`, or None if it has no file."""
    if mode in {ABSENT, _TREE_MODE}:
        return None
    if mode.startswith("100"):  # old versions of git kept more of a file's permissions
        mode = "100755" if int(mode, 8) & 0o100 else "100644"
    return FileEntry(mode, blob)
