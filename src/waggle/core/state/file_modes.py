"""Which shared files carry a stamp, and what that means for reading their saves."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence
from typing import Annotated, ClassVar

from msgspec import Meta, Struct, structs

from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.view.view import Tables
from waggle.core.state.file_saves import (
    PATH_CHARS_MAX,
    UNRECORDED_RULES,
    StoredSave,
    list_file_saves,
)


class FileMode(Body, frozen=True, kw_only=True, omit_defaults=True):
    """Whether all devices keep a stamp in a shared file, or in the files of a directory."""

    KIND: ClassVar[str] = "file.mode"
    UNINVITED_ACTION: ClassVar[str] = "change shared files"
    TEXTS: ClassVar[tuple[str, ...]] = ("path",)
    path: Annotated[str, Meta(min_length=1, max_length=PATH_CHARS_MAX)]
    """The path of the shared file or directory."""
    stamp: bool
    """Whether each file ends with a line that names its version (`waggle share --stamp`)."""
    is_default: bool = False
    """Whether `waggle share` chose this for a new share. It then applies only to Markdown files
    that had no save before it, and for which nobody has chosen a mode."""


class FileModeFold:
    """The fold of file modes. See view/folds.py for the contract of a fold."""

    name = "file_modes"
    version = 2
    kinds: tuple[type[Body], ...] = (FileMode,)
    schema = """
CREATE TABLE file_mode(path TEXT, at INTEGER, id TEXT, stamp INTEGER NOT NULL,
  is_default INTEGER NOT NULL, PRIMARY KEY(path, at, id)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "file_mode": "SELECT * FROM file_mode ORDER BY path, at, id"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        """Store a batch of modes."""
        rows = [
            (entry.body.path, entry.at, entry.id, entry.body.stamp, entry.body.is_default)
            for entry in entries
            if isinstance(entry.body, FileMode)
        ]
        tables.db.executemany("INSERT OR IGNORE INTO file_mode VALUES(?,?,?,?,?)", rows)


FILE_MODE_FOLD = FileModeFold()


class StampHistory(Struct, frozen=True):
    """When a file's stamp was turned on and off."""

    changes: tuple[tuple[int, bool], ...]
    """The timestamp and the new setting of each change, oldest first."""
    is_default: bool = False
    """Whether it is only the default of a new share, which nobody has asked for."""

    @property
    def is_stamped(self) -> bool:
        """Whether the file has a stamp now."""
        return bool(self.changes) and self.changes[-1][1]

    @property
    def may_hold_stamps(self) -> bool:
        """Whether a copy of it can have a stamp. In any other file, such a line is just text."""
        return any(is_on for _, is_on in self.changes)

    def was_stamped_at(self, timestamp: int) -> bool:
        """Return whether the stamp was turned on at `timestamp`."""
        earlier = tuple(change for change in self.changes if change[0] <= timestamp)
        return StampHistory(earlier).is_stamped


def load_stamp_history(db: sqlite3.Connection, path: str) -> StampHistory:
    """Return the modes that were set for `path` or for a directory that contains it."""
    rows = db.execute(
        "SELECT at, stamp, is_default FROM file_mode"
        " WHERE path = ?1 OR substr(?1, 1, length(path) + 1) = path || '/' ORDER BY at, id",
        (path,),
    ).fetchall()
    chosen = [(timestamp, bool(is_on)) for timestamp, is_on, is_default in rows if not is_default]
    defaults = [(timestamp, bool(is_on)) for timestamp, is_on, is_default in rows if is_default]
    if not defaults or not path.endswith(".md"):  # Plain text has no comments.
        return StampHistory(tuple(chosen))
    default = defaults[0]
    if chosen:
        return StampHistory((default, *chosen))
    saves = list_file_saves(db, path)
    if saves and saves[0].at < default[0]:
        # A device that had not synced yet took an existing share for a new one. The file stays
        # without a stamp, but that device may have written some.
        return StampHistory((default, (default[0], False)))
    return StampHistory((default,), is_default=True)


class ReplayableSave(StoredSave, frozen=True):
    """A save with all that is needed to read and merge it."""

    merge_rules: int
    """The rules under which it is merged: the newest that it or an earlier save was made under.

    The saves of older devices thus replay to the same text as before, until the first newer save.
    After that, the old rules would only duplicate lines again.
    """
    may_hold_stamps: bool
    """Whether stamps are removed from its texts. An older device saves them like any line."""
    ignored_stamp: bool
    """Whether an older device made it while the stamp was on, and so guessed its base."""


def list_replayable_saves(db: sqlite3.Connection, path: str) -> list[ReplayableSave]:
    """Return all saves of a file, in an order that is the same on all devices."""
    stamps = load_stamp_history(db, path)
    saves = []
    newest_rules = UNRECORDED_RULES
    for stored in list_file_saves(db, path):
        newest_rules = max(newest_rules, stored.rules)
        save = ReplayableSave(
            **structs.asdict(stored),
            merge_rules=newest_rules,
            may_hold_stamps=stamps.may_hold_stamps,
            ignored_stamp=stored.rules <= UNRECORDED_RULES and stamps.was_stamped_at(stored.at),
        )
        saves.append(save)
    return saves
