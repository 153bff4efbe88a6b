"""File names on disks that ignore case or Unicode normalization, as those of macOS do.

Such a disk stores a name as it was first spelled, and finds the file under any other spelling.
Paths are relative and use `/`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable
from functools import partial
from itertools import accumulate
from unicodedata import normalize

NameFolder = Callable[[str], str]
"""Maps all spellings that a disk treats as one name to the same string."""


def fold_path(path: str) -> str:
    """Return a form of `path` that is the same in any case and Unicode normalization."""
    return normalize("NFC", normalize("NFD", path).casefold())


def ignores_case(directory: str) -> bool:
    """Return whether the disk ignores case in `directory`, which must contain an ASCII name."""
    try:
        names = set(os.listdir(directory))
    except OSError:  # a missing directory has no names to confuse
        return False
    variants = (name.swapcase() for name in names if name.isascii())
    variant = next((variant for variant in variants if variant not in names), None)
    return variant is not None and os.path.lexists(os.path.join(directory, variant))


def detect_fold(directory: str) -> NameFolder | None:
    """Return how the disk compares names in `directory`, or None if it compares them exactly."""
    if ignores_case(directory):
        return fold_path
    # Even the case-sensitive variant of APFS ignores normalization.
    return partial(normalize, "NFC") if sys.platform == "darwin" else None


def list_prefixes(path: str) -> list[str]:
    """Return the parent directories of `path`, outermost first, and then `path` itself."""
    return list(accumulate(path.split("/"), "{}/{}".format))


def group_spellings(paths: Iterable[str], fold: NameFolder) -> dict[str, set[str]]:
    """Return the spellings of `paths` and of their parent directories, by folded path."""
    groups: dict[str, set[str]] = {}
    for prefix in {prefix for path in paths for prefix in list_prefixes(path)}:
        groups.setdefault(fold(prefix), set()).add(prefix)
    return groups


class StoredNames:
    """Looks up how paths below `root` are spelled on disk. Each directory is listed only once."""

    def __init__(self, root: str) -> None:
        self._root = root
        self._listings: dict[str, set[str]] = {}
        self._folded_listings: dict[str, dict[str, str]] = {}

    def find_spelling(self, path: str) -> str:
        """Return `path` as it is stored. Missing parts and those behind a symlink are unchanged."""
        parent, _, name = path.rpartition("/")
        if parent not in self._listings:
            self._listings[parent] = self._list_dir(parent)
        names = self._listings[parent]
        if names and name not in names and os.path.lexists(os.path.join(self._root, path)):
            if parent not in self._folded_listings:
                self._folded_listings[parent] = {fold_path(stored): stored for stored in names}
            name = self._folded_listings[parent].get(fold_path(name), name)
        return f"{self.find_spelling(parent)}/{name}" if parent else name

    def has_exact_path(self, path: str) -> bool:
        """Return whether `path` exists with exactly this spelling."""
        return os.path.lexists(os.path.join(self._root, path)) and self.find_spelling(path) == path

    def _list_dir(self, path: str) -> set[str]:
        prefixes = list_prefixes(path) if path else []
        if any(os.path.islink(os.path.join(self._root, prefix)) for prefix in prefixes):
            return set()
        try:
            return set(os.listdir(os.path.join(self._root, path)))
        except OSError:  # it is missing, unreadable or not a directory
            return set()


def respell_paths(root: str, paths: Iterable[str]) -> None:
    """Rename each existing path below `root` whose last part is stored with another spelling."""
    names = StoredNames(root)
    for path in sorted(paths):
        parent, name = os.path.split(path)
        stored_name = os.path.basename(names.find_spelling(path))
        if stored_name != name:
            os.rename(os.path.join(root, parent, stored_name), os.path.join(root, path))
