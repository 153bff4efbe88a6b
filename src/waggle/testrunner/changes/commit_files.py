"""Read the files of a commit without checking it out."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from waggle.base.git.locate import Repository
from waggle.isolation.worktree import commits
from waggle.testrunner.changes.checkout import read_present_entries
from waggle.testrunner.ecosystems.packages.formats import FILE_BYTES_MAX

BATCH_BYTES_MAX = 8 * FILE_BYTES_MAX


def read_blobs(repository: Repository, ids: Sequence[str]) -> Mapping[str, bytes]:
    """Return blobs by id, up to `FILE_BYTES_MAX` each and `BATCH_BYTES_MAX` in all."""
    wanted, total = [], 0
    for blob, size in zip(
        ids, commits.get_object_sizes(repository, ids) if ids else (), strict=True
    ):
        if size <= FILE_BYTES_MAX and total + size <= BATCH_BYTES_MAX:
            wanted.append(blob)
            total += size
    return commits.read_blobs(repository, wanted)


class CommitFiles:
    """The files of one commit."""

    def __init__(self, repository: Repository, commit: str) -> None:
        self._repository = repository
        self._contents: dict[str, bytes | None] = {}
        self.entries = read_present_entries(repository, commit)

    def read_bytes(self, path: str) -> bytes | None:
        """Return a file's content, or None if it is missing, a submodule or too large."""
        entry = self.entries.get(path)
        if entry is None or entry.mode == commits.SUBMODULE:
            return None
        if path not in self._contents:
            self._contents[path] = read_blobs(self._repository, [entry.blob]).get(entry.blob)
        return self._contents[path]

    def read_texts(self, paths: Sequence[str]) -> list[str]:
        """Return the text of each of the existing `paths`, asking git once for all that fit."""
        blobs = {
            path: self.entries[path].blob
            for path in paths
            if path not in self._contents and self.entries[path].mode != commits.SUBMODULE
        }
        contents = read_blobs(self._repository, list(blobs.values()))
        self._contents |= {path: contents[blob] for path, blob in blobs.items() if blob in contents}
        return list(map(self.read_text, paths))

    def list_read_paths(self) -> list[str]:
        """Return the files whose content has been asked for."""
        return list(self._contents)

    def read_text(self, path: str) -> str:
        """Return a file's text, or "" if `read_bytes` has none."""
        return (self.read_bytes(path) or b"").decode(errors="replace")
