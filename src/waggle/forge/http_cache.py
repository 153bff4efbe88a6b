"""Responses and rate limits that are remembered between processes."""

from __future__ import annotations

import hashlib
import os
from contextlib import suppress
from pathlib import Path

import msgspec

from waggle.base.utils.files import prune_cache, read_cache_file, write_cache_file
from waggle.base.utils.parsing import decode_json

CACHE_FILES_MAX = 4000


class HttpCache:
    """A directory with one JSON file for each key. Losing it costs only requests.

    File names are hashes that include `scope`, so one token never sees another's responses. Without
    a directory, or if `is_read_only`, new values are kept in memory.
    """

    def __init__(self, directory: str | None, scope: str, *, is_read_only: bool = False) -> None:
        self._directory = directory
        self._scope = scope
        self._is_read_only = is_read_only
        self._unsaved: dict[str, bytes] = {}
        self._has_written = False

    def read[T](self, key: str, value_type: type[T]) -> T | None:
        if key in self._unsaved:
            return decode_json(self._unsaved[key], value_type)
        if self._directory is None:
            return None
        return read_cache_file(self._get_path(self._directory, key), value_type)

    def write(self, key: str, value: object) -> None:
        data = msgspec.json.encode(value)
        if self._directory is None or self._is_read_only:
            self._unsaved[key] = data
            return
        with suppress(OSError):  # the write below then fails too, which is harmless
            os.makedirs(self._directory, mode=0o700, exist_ok=True)
        write_cache_file(self._get_path(self._directory, key), data)
        self._has_written = True

    def prune(self) -> None:
        """Delete the oldest files beyond `CACHE_FILES_MAX`."""
        if self._directory is not None and self._has_written:
            prune_cache(Path(self._directory).glob("*"), CACHE_FILES_MAX)

    def _get_path(self, directory: str, key: str) -> str:
        name = hashlib.sha256(f"{self._scope}\0{key}".encode()).hexdigest()[:32]
        return os.path.join(directory, f"{name}.json")
