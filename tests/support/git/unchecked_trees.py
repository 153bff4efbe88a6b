"""Write trees with any paths, including those that current versions of git refuse to write."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.base.git.repo import TREE_MODE, Repo, TreeEntries, encode_tree


def write_unchecked_tree(objects: Repo, files: Mapping[str, tuple[str, str]]) -> str:
    """Write `files`, each a mode and a text (for a submodule, a commit), and return the tree."""
    entries: TreeEntries = {}
    directories: dict[str, dict[str, tuple[str, str]]] = {}
    for path, (mode, text) in files.items():
        name, slash, rest = path.partition("/")
        if slash:
            directories.setdefault(name, {})[rest] = mode, text
        else:
            oid = text if mode == "160000" else objects.write_blob(text.encode())
            entries[name.encode()] = mode.encode(), oid
    for name, directory in directories.items():
        entries[name.encode()] = TREE_MODE, write_unchecked_tree(objects, directory)
    return objects.write_object("tree", encode_tree(entries))
