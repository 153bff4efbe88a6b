"""Incrementally edit a git tree and write each version to a pack as a delta."""

from __future__ import annotations

from bisect import bisect_left

from waggle.git.pack import Edit, Pack
from waggle.git.repo import TREE_MODE, Repo, parse_tree
from waggle.git.subprocess_git import EMPTY_TREE


class TreeBuilder:
    """A git tree as it was last written, plus the changes made since."""

    def __init__(self, repo: Repo, oid: str = EMPTY_TREE) -> None:
        self.oid = oid
        self._repo = repo
        tree_entries = {} if oid == EMPTY_TREE else parse_tree(repo.read_bytes(oid))
        # Some old tools wrote a directory's mode as 040000.
        tree_entries = {
            name: (mode.lstrip(b"0"), child) for name, (mode, child) in tree_entries.items()
        }
        rows = {
            _make_sort_key(name, mode): _encode_row(name, mode, child_oid)
            for name, (mode, child_oid) in tree_entries.items()
        }
        self._keys = sorted(rows)
        self._rows = [rows[key] for key in self._keys]
        self._changed_rows: dict[bytes, bytes] = {}
        """The rows changed since the last write, by sort key. An empty row means a deletion."""
        self._subtrees: dict[bytes, TreeBuilder] = {}
        """The subtrees that have been loaded."""

    def copy(self) -> TreeBuilder:
        """Return an independent builder with the same content."""
        clone = TreeBuilder(self._repo)
        clone.oid, clone._keys, clone._rows = self.oid, self._keys.copy(), self._rows.copy()
        clone._changed_rows = self._changed_rows.copy()
        clone._subtrees = {name: subtree.copy() for name, subtree in self._subtrees.items()}
        return clone

    def set_entry(self, path: bytes, mode: bytes, oid: str) -> None:
        """Set the entry at `path`, or remove it if `oid` is empty."""
        name, separator, rest = path.partition(b"/")
        if separator:
            self._get_subtree(name).set_entry(rest, mode, oid)
            self._changed_rows[_make_sort_key(name, TREE_MODE)] = (
                b""  # filled in when the subtree is written
            )
        else:
            self._changed_rows[name] = _encode_row(name, mode, oid) if oid else b""

    def _get_subtree(self, name: bytes) -> TreeBuilder:
        if name not in self._subtrees:
            row = self._find_row(_make_sort_key(name, TREE_MODE))[1]
            self._subtrees[name] = TreeBuilder(self._repo, row[-20:].hex() if row else EMPTY_TREE)
        return self._subtrees[name]

    def _find_row(self, key: bytes) -> tuple[int, bytes]:
        """Return the index at which `key` is or would be, and its row or b""."""
        index = bisect_left(self._keys, key)
        return index, self._rows[index] if self._keys[index : index + 1] == [key] else b""

    def write(self, pack: Pack) -> str:
        """Add this tree and its changed subtrees to `pack`, and return its id."""
        edits, replacements, last, start = (
            list[Edit](),
            list[tuple[int, bytes, bytes, bytes]](),
            0,
            0,
        )
        for key, changed in sorted(self._changed_rows.items()):
            index, old = self._find_row(key)
            new = (
                self._subtrees[key[:-1]].write_as_row(key[:-1], pack)
                if key.endswith(b"/")
                else changed
            )
            if new != old:
                start += len(b"".join(self._rows[last:index]))
                edits.append((start, start + len(old), new))
                replacements.append((index, key, old, new))
                last = index
        self._changed_rows = {}
        if edits:
            size = start + len(b"".join(self._rows[last:]))
            for index, key, old, new in reversed(replacements):
                self._keys[index : index + bool(old)] = [key] * bool(new)
                self._rows[index : index + bool(old)] = [new] * bool(new)
            self.oid = pack.add("tree", b"".join(self._rows), (self.oid, size), edits)
        return self.oid

    def write_as_row(self, name: bytes, pack: Pack) -> bytes:
        """Write this tree and return its row for the parent tree, or b"" if it is empty."""
        oid = self.write(pack)
        return _encode_row(name, TREE_MODE, oid) if self._rows else b""


def _make_sort_key(name: bytes, mode: bytes) -> bytes:
    """Return git's sort key, in which a directory's name ends with a slash."""
    return name + b"/" * (mode == TREE_MODE)


def _encode_row(name: bytes, mode: bytes, oid: str) -> bytes:
    return b"%b %b\0%b" % (mode, name, bytes.fromhex(oid))
