"""A store that stays open between calls.

A CLI process opens the store, runs one command and exits. A server or the Python API keeps it open,
which removes most of the overhead of a call. Before each call it must check that the open files are
still the ones on disk: the store may have been created, replaced or rebuilt, and writes to a
deleted file are silently lost.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import lru_cache

from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace


class SpaceHandle:
    """Keeps a space open, and reopens it when its files on disk are replaced."""

    def __init__(
        self, open_space: Callable[[], LocalSpace], get_store_dir: Callable[[], str]
    ) -> None:
        self._open_space = open_space
        self._get_store_dir = get_store_dir
        self._space: LocalSpace | None = None
        self._fingerprint: object = None

    def close(self) -> None:
        """Close the store. Acknowledged writes are already durable."""
        if self._space is not None:
            self._space.close()
            self._space = None

    def get_space(self) -> LocalSpace:
        """Return the open space, reopening it first if its files have changed."""
        fingerprint = self._compute_fingerprint()
        if self._space is None or fingerprint != self._fingerprint:
            self.close()
            self._space = self._open_space()
            self._space.refresh_view()  # creates a missing view, which the fingerprint covers
            self._fingerprint = self._compute_fingerprint()
        return self._space

    def _compute_fingerprint(self) -> object:
        """Return a value that changes when the journal, view or settings file is replaced."""
        journal, settings = _list_watched_paths(self._get_store_dir())
        view = self._space.view.path if self._space else ""
        return (
            _get_file_identity(journal),
            _get_file_identity(view),
            _get_file_identity(settings, track_changes=True),
        )


@lru_cache(maxsize=16)  # joining the paths takes as long as checking the files
def _list_watched_paths(store_dir: str) -> tuple[str, str]:
    return local_files.JOURNAL.get_path(store_dir), local_files.CONFIG.get_path(store_dir)


def _get_file_identity(path: str, *, track_changes: bool = False) -> tuple[int, ...] | None:
    try:
        stat_result = os.stat(path)
    except FileNotFoundError:
        return None
    identity = (stat_result.st_dev, stat_result.st_ino)
    return (*identity, stat_result.st_mtime_ns, stat_result.st_size) if track_changes else identity
