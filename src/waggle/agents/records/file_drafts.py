"""The edits that a run has made to shared files so far, for whoever continues its work.

A checkpoint's commit cannot hold them, because shared files are never committed.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence
from typing import ClassVar

from waggle.core.log.format.entry import Body, Count, Entry, Id, Name, Oid
from waggle.core.log.view.view import Tables
from waggle.core.state.file_saves import SharedPath


class FileDraft(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A running agent's edit to its copy of a shared file. The texts are attached as git blobs."""

    KIND: ClassVar[str] = "file.draft"
    TEXTS: ClassVar[tuple[str, ...]] = ("path",)
    REFS: ClassVar[tuple[str, ...]] = ("task",)
    task: Id
    run: Name
    version: Count
    """The drafts with the highest version replace all earlier ones of the run."""
    path: SharedPath
    base: Oid | None = None
    text: Oid | None = None


class FileDraftFold:
    """The fold of drafts. See view/folds.py for the contract of a fold."""

    name = "file_drafts"
    version = 1
    kinds: tuple[type[Body], ...] = (FileDraft,)
    schema = """
CREATE TABLE file_draft(task TEXT, run TEXT, replica TEXT, version INTEGER, path TEXT, id TEXT,
  base TEXT, text TEXT, PRIMARY KEY(task, run, replica, version, path, id)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "file_draft": "SELECT * FROM file_draft ORDER BY task, run, replica, version, path, id"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        """Store a batch of drafts."""
        rows = []
        for entry in entries:
            body = entry.body
            if isinstance(body, FileDraft):
                key = (body.task, body.run, entry.replica, body.version, body.path, entry.id)
                rows.append((*key, body.base, body.text))
        tables.db.executemany("INSERT OR IGNORE INTO file_draft VALUES(?,?,?,?,?,?,?,?)", rows)


FILE_DRAFT_FOLD = FileDraftFold()


def list_latest_drafts(
    db: sqlite3.Connection, task: str, run: str, replica: str
) -> list[FileDraft]:
    """Return the newest version of the edits of the `run` of `replica` on `task`."""
    of_run = "FROM file_draft WHERE task=?1 AND run=?2 AND replica=?3"
    rows = db.execute(
        f"SELECT version, path, base, text {of_run} AND version=(SELECT max(version) {of_run})"
        " ORDER BY path, id",
        (task, run, replica),
    )
    return [
        FileDraft(task=task, run=run, version=version, path=path, base=base, text=text)
        for version, path, base, text in rows
    ]
