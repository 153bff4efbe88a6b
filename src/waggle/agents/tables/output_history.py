"""Where a table was run and what it has written, which only this device knows.

Without this record, a file counts as somebody else's, and an answer in it as nobody's.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterable

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils import local_files
from waggle.base.utils.files import write_private_file


class WrittenFile(Struct, frozen=True):
    """What a table has last written to a path."""

    digest: str
    at_ms: int
    steps: tuple[str, ...] = ()
    """A sample of its answered rows, if it is a workbook."""


class TablePlaces(Struct):
    """Where a table was used. All paths are real ones."""

    directories: list[str] = []
    """Those in which it was run."""
    files: dict[str, WrittenFile] = {}
    has_unrecorded_runs: bool = False
    """Whether it was run before this record began, so that an output can have unknown answers."""


class WrittenAnswer(Struct, frozen=True, array_like=True, gc=False):
    """What an output has shown for a row."""

    status: str
    value: str
    """As JSON."""
    votes: int
    samples: int
    since_ms: int
    """When an output first had it."""
    is_known: bool = False
    """Whether the input had a known answer for the row, perhaps of only one field."""


def hash_content(data: bytes) -> str:
    """Return the `digest` of a file with `data`."""
    return hashlib.sha256(data).hexdigest()


def load_places(store_dir: str) -> TablePlaces:
    """Return the places of the table whose store is at `store_dir`."""
    return local_files.TABLE_PLACES.load(store_dir, TablePlaces) or TablePlaces()


def record_directory(store_dir: str, directory: str) -> None:
    """Record that the table is run in `directory`. Raise `environment`."""
    places = load_places(store_dir)
    if not places.directories:
        places.has_unrecorded_runs = local_files.TABLE_LISTING.exists(store_dir)
    directory = os.path.realpath(directory)
    if directory not in places.directories:
        places.directories.append(directory)
        _save(local_files.TABLE_PLACES.get_path(store_dir), places)


def record_file(store_dir: str, path: str, file: WrittenFile) -> None:
    """Record that the table has written `file` to `path`. Raise `environment`."""
    places = load_places(store_dir)
    places.files[os.path.realpath(path)] = file
    _save(local_files.TABLE_PLACES.get_path(store_dir), places)


def load_answers(store_dir: str) -> dict[str, list[WrittenAnswer]]:
    """Return all that the table's outputs have ever shown for each step."""
    return local_files.TABLE_ANSWERS.load(store_dir, dict[str, list[WrittenAnswer]]) or {}


def record_answers(store_dir: str, answers: Iterable[tuple[str, WrittenAnswer]]) -> None:
    """Add the `answers` of some steps to those of `load_answers`. Raise `environment`."""
    by_step = load_answers(store_dir)
    has_changed = False
    for step, answer in answers:
        earlier = by_step.setdefault(step, [])
        if all(replace(item, since_ms=answer.since_ms) != answer for item in earlier):
            earlier.append(answer)
            has_changed = True
    if has_changed:
        _save(local_files.TABLE_ANSWERS.get_path(store_dir), by_step)


def _save(path: str, value: object) -> None:
    # JSON cannot hold a path that is not valid Unicode. Such a one is then never recognized.
    text = json.dumps(msgspec.to_builtins(value), ensure_ascii=False)
    write_private_file(path, text.encode(errors="replace").decode())
