"""A tree that changes a little from commit to commit, and is written into a pack each time."""

from __future__ import annotations

from bisect import bisect_left

from waggle.git.pack import Edit, Pack
from waggle.git.program import EMPTY_TREE
from waggle.git.repo import TREE, Repo, entries


class Folder:
    """A folder as it was written last, and what is different in it by now."""

    def __init__(self, repo: Repo, oid: str = EMPTY_TREE) -> None:
        self.oid = oid
        self._repo = repo
        found = {} if oid == EMPTY_TREE else entries(repo.raw(oid))
        # Some old tools wrote a directory's mode as 040000.
        found = {name: (mode.lstrip(b"0"), child) for name, (mode, child) in found.items()}
        rows = {_key(name, mode): _row(name, mode, one) for name, (mode, one) in found.items()}
        self._keys = sorted(rows)
        self._rows = [rows[key] for key in self._keys]
        self._changed: dict[bytes, bytes] = {}
        """Other rows by now, by key; empty ones are gone."""
        self._below: dict[bytes, Folder] = {}
        """The folders in it that were looked into."""

    def copy(self) -> Folder:
        """Return an independent folder with the same content."""
        other = Folder(self._repo)
        other.oid, other._keys, other._rows = self.oid, self._keys.copy(), self._rows.copy()
        other._changed = self._changed.copy()
        other._below = {name: folder.copy() for name, folder in self._below.items()}
        return other

    def put(self, path: bytes, mode: bytes, oid: str) -> None:
        """Put a file, or what else has a mode, at a path; take it away where there is no id."""
        name, inside, rest = path.partition(b"/")
        if inside:
            self._folder(name).put(rest, mode, oid)
            self._changed[_key(name, TREE)] = b""  # known once it is written
        else:
            self._changed[name] = _row(name, mode, oid) if oid else b""

    def _folder(self, name: bytes) -> Folder:
        if name not in self._below:
            row = self._at(_key(name, TREE))[1]
            self._below[name] = Folder(self._repo, row[-20:].hex() if row else EMPTY_TREE)
        return self._below[name]

    def _at(self, key: bytes) -> tuple[int, bytes]:
        """Where a key stands or would stand, and its row if it has one."""
        at = bisect_left(self._keys, key)
        return at, self._rows[at] if self._keys[at : at + 1] == [key] else b""

    def write(self, pack: Pack) -> str:
        """Add this folder to a pack, with those in it that changed, and give its id."""
        edits, places, last, start = list[Edit](), list[tuple[int, bytes, bytes, bytes]](), 0, 0
        for key, changed in sorted(self._changed.items()):
            at, old = self._at(key)
            new = self._below[key[:-1]].row(key[:-1], pack) if key.endswith(b"/") else changed
            if new != old:
                start += len(b"".join(self._rows[last:at]))
                edits.append((start, start + len(old), new))
                places.append((at, key, old, new))
                last = at
        self._changed = {}
        if edits:
            size = start + len(b"".join(self._rows[last:]))
            for at, key, old, new in reversed(places):
                self._keys[at : at + bool(old)] = [key] * bool(new)
                self._rows[at : at + bool(old)] = [new] * bool(new)
            self.oid = pack.add("tree", b"".join(self._rows), (self.oid, size), edits)
        return self.oid

    def row(self, name: bytes, pack: Pack) -> bytes:
        """Write this folder, and give its row in the one above; nothing where it is empty."""
        oid = self.write(pack)
        return _row(name, TREE, oid) if self._rows else b""


def _key(name: bytes, mode: bytes) -> bytes:
    """What git sorts by: a folder as if its name ended in a slash."""
    return name + b"/" * (mode == TREE)


def _row(name: bytes, mode: bytes, oid: str) -> bytes:
    return b"%b %b\0%b" % (mode, name, bytes.fromhex(oid))
