"""What differs between many pairs of commits, asked of git all at once.

Level by level, each pair of folders once, however often it stands there, and counted before
anything is listed: results come from other devices, and a few hundred bytes can be a hundred
million files (worktree/commits.py).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from waggle.base.errors import DamagedError, WaggleError
from waggle.base.ids import is_hex
from waggle.git.program import EMPTY_TREE, Git, MissingObjectError
from waggle.git.real import OID_CHARS, Objects
from waggle.git.repo import TREE, Kind, Repo
from waggle.worktree.commits import ABSENT, CHANGED_MAX, DEPTH_MAX, FILES_MAX

_TREE = TREE.decode().zfill(len(ABSENT))

PAIRS_MAX = 1000
"""So many trees are compared by one process."""

Pair = tuple[str, str]
"""Two commits, or two trees: before and after."""


class File(NamedTuple):
    """What a tree has at a path: a file, a symbolic link or a submodule."""

    mode: str
    blob: str

    @property
    def is_plain(self) -> bool:
        """Whether it is a file, executable or not."""
        return self.mode.startswith("100")


Sides = tuple[File | None, File | None]
"""A file before and after; None where there is none."""
_Entry = tuple[bytes, Sides, Pair | None]
"""A name that differs: its files, and its folders."""


class TreeDiff:
    """What differs between two commits."""

    def __init__(self, files: Mapping[str, Sides]) -> None:
        self.files = files
        """By path: from the top, with `/`; bytes that are no UTF-8 are surrogates."""


def above(path: str) -> Iterator[str]:
    """Folders that a path lies in, each ended by `/`."""
    at = path.find("/")
    while at >= 0:
        yield path[: at + 1]
        at = path.find("/", at + 1)


def differences(repo: Objects, pairs: Sequence[Pair]) -> list[TreeDiff | None]:
    """What differs between the commits of each pair, None where it is too much to look at.

    Raises MissingObjectError or GitFailedError where git lacks something of one of them, and
    `limit` where all of them together are too much.
    """
    trees = {commit: tree_of(repo, commit) for pair in pairs for commit in pair}
    tops = [(trees[before], trees[after]) for before, after in pairs]
    known: dict[Pair, list[_Entry]] = {}
    wanted, looked = [*dict.fromkeys(tops)], 0
    for _ in range(DEPTH_MAX):
        below = dict[Pair, None]()
        for at in range(0, len(wanted), PAIRS_MAX):
            found = _compared(repo.git, wanted[at : at + PAIRS_MAX])
            known.update(found)
            below.update((pair, None) for row in found.values() for _, _, pair in row if pair)
            looked += sum(map(len, found.values()))
            if looked > FILES_MAX:
                raise WaggleError(
                    "limit",
                    f"more than {FILES_MAX} files and folders differ",
                    "Nothing was written. Leave out the results that hold so many.",
                )
        wanted = [pair for pair in below if pair not in known]
        if not wanted:
            break
    return [
        TreeDiff(dict(_listed(known, top, ""))) if _is_bounded(known, top) else None for top in tops
    ]


def tree_of(repo: Repo, commit: str) -> str:
    """Tree of a commit; raise MissingObjectError."""
    kind, data = repo.read(commit)
    tree = data[5:45].decode(errors="replace")
    if kind != "commit" or not is_hex(tree, OID_CHARS):
        raise malformed_object(commit, "commit")
    return tree


def malformed_object(oid: str, kind: Kind) -> DamagedError:
    """Return the error for an object that is not a valid one of its `kind`."""
    return DamagedError(
        "damaged",
        f"the object {oid[:12]} is not a valid {kind}",
        "Nothing was merged. `git fsck` shows what is wrong with it.",
    )


def list_changed_files(git: Git, old_tree: str, new_tree: str) -> dict[str, File | None]:
    """Return what `new_tree` has at each changed path; the difference must be of bounded size."""
    options = ("-r", "-z", "--no-abbrev", "--no-renames", "--ignore-submodules=none")
    fields = git.run("diff-tree", *options, old_tree, new_tree).split(b"\0")
    return {
        path.decode(errors="surrogateescape"): _entry(path, row.decode())[1][1]
        for row, path in zip(fields[::2], fields[1::2], strict=False)
    }


def _compared(git: Git, pairs: Sequence[Pair]) -> dict[Pair, list[_Entry]]:
    """Names that differ between two trees, for each pair."""
    asked = "".join(f"{old} {new}\n" for old, new in pairs).encode()
    how = ("--stdin", "-z", "--no-abbrev", "--no-renames", "--ignore-submodules=none")
    fields = git.run("diff-tree", *how, data=asked).split(b"\0")
    found: dict[Pair, list[_Entry]] = {}
    entries = list[_Entry]()
    for meta, name in zip(fields[::2], [*fields[1::2], b""], strict=True):
        heads, colon, row = meta.partition(b":")
        for head in heads.decode().split("\n")[:-1]:
            old, new = head.split(" ")
            entries = found[old, new] = []
        if row:
            entries.append(_entry(name, (colon + row).decode()))
    for old, new in pairs:
        if (old, new) not in found:  # git skips a pair that it cannot read, and still exits with 0
            raise MissingObjectError(f"{old} or {new}")
    return found


def _entry(name: bytes, row: str) -> _Entry:
    mode, new_mode, blob, new_blob, _ = row[1:].split(" ")
    sides = parse_file(mode, blob), parse_file(new_mode, new_blob)
    if _TREE not in {mode, new_mode}:
        return name, sides, None
    return (
        name,
        sides,
        (blob if mode == _TREE else EMPTY_TREE, new_blob if new_mode == _TREE else EMPTY_TREE),
    )


def parse_file(mode: str, blob: str) -> File | None:
    """Return the file of a tree entry with a six-digit `mode`, or None if it has no file."""
    if mode in {ABSENT, _TREE}:
        return None
    if mode.startswith("100"):  # old versions of git kept more of a file's permissions
        mode = "100755" if int(mode, 8) & 0o100 else "100644"
    return File(mode, blob)


def _is_bounded(known: Mapping[Pair, Sequence[_Entry]], top: Pair) -> bool:
    """Tell whether so little differs between two trees that it can be listed."""
    pairs, count = Counter({top: 1}), 0
    for _ in range(DEPTH_MAX):
        below = Counter[Pair]()
        for pair, many in pairs.items():
            entries = known.get(pair)
            if entries is None:
                return False
            count += many * len(entries)
            for _, _, inner in entries:
                if inner:
                    below[inner] += many
        if count > CHANGED_MAX:
            return False
        if not below:
            return True
        pairs = below
    return False


def _listed(
    known: Mapping[Pair, Sequence[_Entry]], pair: Pair, folder: str
) -> Iterator[tuple[str, Sides]]:
    for name, sides, below in known.get(pair, ()):
        path = folder + name.decode(errors="surrogateescape")
        if sides != (None, None) and sides[0] != sides[1]:
            yield path, sides
        if below:
            yield from _listed(known, below, f"{path}/")
