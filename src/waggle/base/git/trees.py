"""Edit a git tree and write each version of it to a pack."""

from __future__ import annotations

from waggle.base.git.pack import Pack
from waggle.base.git.repo import TREE_MODE, Repo, parse_tree
from waggle.base.git.subprocess_git import EMPTY_TREE


class TreeBuilder:
    """A git tree as it was last written, plus the changes made since."""

    def __init__(self, repo: Repo, oid: str = EMPTY_TREE) -> None:
        self._repo = repo
        tree_entries = {} if oid == EMPTY_TREE else parse_tree(repo.read_bytes(oid))
        self._oid = oid
        self._rows: dict[bytes, bytes] = {}
        """The encoded entries by git's sort key, in which a directory's name ends with a slash."""
        for name, (mode, child) in tree_entries.items():
            self._set_row(name, mode.lstrip(b"0"), child)  # old tools wrote 040000 for a directory
        self._subtrees: dict[bytes, TreeBuilder] = {}
        """The subtrees that have been loaded."""
        self._changed_subtrees: set[bytes] = set()
        self._is_changed = False

    def set_entry(self, path: bytes, mode: bytes, oid: str) -> None:
        """Set the entry at `path`, or remove it if `oid` is empty."""
        name, separator, rest = path.partition(b"/")
        if separator:
            self._get_subtree(name).set_entry(rest, mode, oid)
            self._changed_subtrees.add(name)
        else:
            self._set_row(name, mode, oid)

    def write(self, pack: Pack) -> str:
        """Add this tree and its changed subtrees to `pack`, and return its id."""
        while self._changed_subtrees:
            name = self._changed_subtrees.pop()
            oid = self._subtrees[name].write(pack)
            self._set_row(name, TREE_MODE, "" if oid == EMPTY_TREE else oid)
        if self._is_changed:
            self._oid = pack.add("tree", b"".join([self._rows[key] for key in sorted(self._rows)]))
            self._is_changed = False
        return self._oid

    def _get_subtree(self, name: bytes) -> TreeBuilder:
        if name not in self._subtrees:
            row = self._rows.get(name + b"/")
            self._subtrees[name] = TreeBuilder(self._repo, row[-20:].hex() if row else EMPTY_TREE)
        return self._subtrees[name]

    def _set_row(self, name: bytes, mode: bytes, oid: str) -> None:
        key = name + b"/" if mode == TREE_MODE else name
        old_row = self._rows.pop(key, None)
        if oid:
            self._rows[key] = b"%b %b\0%b" % (mode, name, bytes.fromhex(oid))
        if self._rows.get(key) != old_row:
            self._is_changed = True
