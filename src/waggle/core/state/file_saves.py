"""Saves of shared files, each with the text that its writer started from and the text it wrote.

A file's text is never stored. It is computed from all its saves (files/merged_text.py).
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence
from typing import Annotated, ClassVar

from msgspec import Meta, Struct

from waggle.core.log.format.entry import Body, Count, Entry, Id, Oid
from waggle.core.log.view.view import Tables
from waggle.core.state.file_offers import drop_repeated_saves

PATH_CHARS_MAX = 512
_SEGMENT_PATTERN = r"(?!\.)[^/\\\x00-\x1f\x7f-\x9f\u2028\u2029]{1,200}"
PATH_PATTERN = rf"^(?:{_SEGMENT_PATTERN}/){{0,16}}{_SEGMENT_PATTERN}(?:(?<=\.md)|(?<=\.txt))\Z"
"""A path inside the working tree that is neither hidden nor a program."""
SharedPath = Annotated[str, Meta(max_length=PATH_CHARS_MAX, pattern=PATH_PATTERN)]
UNRECORDED_RULES = 2
"""The version of the merge rules that applied before saves recorded it."""
GUESSED_LINES_MAX = 1000
"""A save that lists this many guessed lines may have removed all of its lines on a guess."""


class FileSave(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A change to a shared file. The texts are git blobs that are attached to the entry."""

    KIND: ClassVar[str] = "file.save"
    UNINVITED_ACTION: ClassVar[str] = "change shared files"
    TEXTS: ClassVar[tuple[str, ...]] = ("path",)
    path: SharedPath
    base: Oid | None = None
    """The text that the writer started from, or None if the file did not exist."""
    text: Oid | None = None
    """None if the file was deleted."""
    rules: Count = UNRECORDED_RULES
    """The version of the merge rules under which it was made."""
    guessed: Annotated[tuple[Count, ...], Meta(max_length=GUESSED_LINES_MAX)] = ()
    """The numbers of the lines of `base` that it removes, but its writer may not have seen."""


class FileOffer(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A racing agent's edit to its copy of a shared file, which is applied with its candidate."""

    KIND: ClassVar[str] = "file.offer"
    TEXTS: ClassVar[tuple[str, ...]] = ("path",)
    REFS: ClassVar[tuple[str, ...]] = ("candidate",)
    candidate: Id
    path: SharedPath
    base: Oid | None = None
    text: Oid | None = None


class FileFold:
    """The fold of file saves. See view/folds.py for the contract of a fold."""

    name = "files"
    version = 2
    kinds: tuple[type[Body], ...] = (FileSave, FileOffer)
    schema = """
CREATE TABLE file_save(path TEXT, at INTEGER, id TEXT, replica TEXT NOT NULL, base TEXT, text TEXT,
  PRIMARY KEY(path, at, id)) WITHOUT ROWID;
CREATE TABLE file_offer(candidate TEXT, path TEXT, id TEXT, replica TEXT NOT NULL, base TEXT,
  text TEXT, PRIMARY KEY(candidate, path, id)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "file_save": "SELECT * FROM file_save ORDER BY path, at, id",
        "file_offer": "SELECT * FROM file_offer ORDER BY candidate, path, id",
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        """Store a batch of saves and offers."""
        saves = []
        offers = []
        for entry in entries:
            body = entry.body
            if isinstance(body, FileSave):
                saves.append((body.path, entry.at, entry.id, entry.replica, body.base, body.text))
            elif isinstance(body, FileOffer):
                offers.append(
                    (body.candidate, body.path, entry.id, entry.replica, body.base, body.text)
                )
        tables.db.executemany("INSERT OR IGNORE INTO file_save VALUES(?,?,?,?,?,?)", saves)
        tables.db.executemany("INSERT OR IGNORE INTO file_offer VALUES(?,?,?,?,?,?)", offers)


FILE_FOLD = FileFold()


class StoredSave(Struct, frozen=True):
    """A save as stored in the view."""

    id: str
    at: int
    """Its timestamp."""
    replica: str
    base: str | None
    text: str | None


def list_file_saves(db: sqlite3.Connection, path: str) -> list[StoredSave]:
    """Return all saves of a file, in an order that is the same on all devices."""
    rows = db.execute(
        "SELECT id, at, replica, base, text FROM file_save WHERE path=? ORDER BY at, id", (path,)
    )
    return drop_repeated_saves(db, path, [StoredSave(*row) for row in rows])


def list_saved_paths(db: sqlite3.Connection) -> list[str]:
    """Return the paths of the files that have saves."""
    return [path for (path,) in db.execute("SELECT DISTINCT path FROM file_save ORDER BY path")]


def has_candidate_file_edits(db: sqlite3.Connection, candidate: str) -> bool:
    rows = db.execute("SELECT 1 FROM file_offer WHERE candidate=? LIMIT 1", (candidate,))
    return rows.fetchone() is not None


def list_candidate_file_edits(
    db: sqlite3.Connection, candidate: str, replica: str
) -> list[FileOffer]:
    """Return a candidate's shared-file edits, as published by the device that produced it."""
    rows = db.execute(
        "SELECT path, base, text FROM file_offer WHERE candidate=? AND replica=? ORDER BY path, id",
        (candidate, replica),
    )
    return [
        FileOffer(candidate=candidate, path=path, base=base, text=text) for path, base, text in rows
    ]
