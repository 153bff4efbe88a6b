"""The files of one commit, whose contents are read only when they are needed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from posixpath import splitext

from waggle.isolation.worktree.commits import LINK, SUBMODULE
from waggle.testrunner.changes.checkout import Files
from waggle.testrunner.changes.path_classifier import SOURCE_SUFFIXES

BATCH_FILES_MAX = 500
"""The most files that are read with one request. A tree keeps up to twice as many."""


class FileTree:
    """A commit's listing, and `read_blobs`, which returns the contents of blobs by id."""

    def __init__(
        self,
        files: Files,
        read_blobs: Callable[[Sequence[str]], Mapping[str, bytes]],
        present: Iterable[str] | None = None,
    ) -> None:
        self.files = files
        self.paths = frozenset(files)
        self.present_paths = self.paths if present is None else frozenset(present)
        """The paths to search: all but those that a partial clone does without."""
        self._read_blobs = read_blobs
        self._contents: Mapping[str, bytes] = {}

    def prefetch(self, paths: Iterable[str]) -> Iterator[str]:
        """Yield `paths`, and read the code among them ahead in batches. Other files may be huge."""
        remaining = iter(paths)
        while batch := list(islice(remaining, BATCH_FILES_MAX)):
            code = (path for path in batch if splitext(path)[1] in SOURCE_SUFFIXES)
            self._load({self.files[path].blob for path in code if self.is_regular_file(path)})
            yield from batch

    def _load(self, blobs: set[str]) -> Mapping[str, bytes]:
        contents = self._contents  # other threads may replace it, but never change it
        if not blobs <= contents.keys():
            kept = contents if len(contents) + len(blobs) <= 2 * BATCH_FILES_MAX else {}
            contents = {**kept, **self._read_blobs(sorted(blobs - kept.keys()))}
            self._contents = contents
        return contents

    def is_regular_file(self, path: str) -> bool:
        """Return whether `path` exists and is neither a symbolic link nor a submodule."""
        entry = self.files.get(path)
        return entry is not None and entry.mode not in {LINK, SUBMODULE}

    def read_bytes(self, path: str) -> bytes:
        """Return the content of `path`; empty if it is not a regular file."""
        if not self.is_regular_file(path):
            return b""
        blob = self.files[path].blob
        return self._load({blob})[blob]

    def read_text(self, path: str) -> str:
        """Return the content of `path` as text; empty if it is not a regular file."""
        return self.read_bytes(path).decode(errors="replace")

    def list_changed_paths(self, other: FileTree) -> list[str]:
        """Return the paths whose content or mode differs in `other`, sorted."""
        return sorted({path for path, _ in self.files.items() ^ other.files.items()})
