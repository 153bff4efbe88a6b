"""The files of one commit, whose contents are read only when they are needed."""

from __future__ import annotations

from collections.abc import Callable

from waggle.testrunner.changes.checkout import Files
from waggle.worktree.commits import LINK, SUBMODULE


class FileTree:
    """A commit's listing, and `read_blob`, which returns the content of a blob id."""

    def __init__(self, files: Files, read_blob: Callable[[str], bytes]) -> None:
        self.files = files
        self.paths = frozenset(files)
        self._read_blob = read_blob

    def is_regular_file(self, path: str) -> bool:
        """Return whether `path` exists and is neither a symbolic link nor a submodule."""
        entry = self.files.get(path)
        return entry is not None and entry.mode not in {LINK, SUBMODULE}

    def read_bytes(self, path: str) -> bytes:
        """Return the content of `path`; empty if it is not a regular file."""
        return self._read_blob(self.files[path].blob) if self.is_regular_file(path) else b""

    def read_text(self, path: str) -> str:
        """Return the content of `path` as text; empty if it is not a regular file."""
        return self.read_bytes(path).decode(errors="replace")

    def list_changed_paths(self, other: FileTree) -> list[str]:
        """Return the paths whose content or mode differs in `other`, sorted."""
        paths = self.paths | other.paths
        return sorted(path for path in paths if self.files.get(path) != other.files.get(path))
