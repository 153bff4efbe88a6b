"""Which ids the latest entries refer to, so that a cache of the view can find its outdated rows.

The table depends on the order of folding, and so is not part of the view's digest.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable

import msgspec

from waggle.core.log.format.entry import Entry

BATCHES_MAX = 4096
"""How many batches of entries are remembered."""
SCHEMA = """
CREATE TABLE mention(n INTEGER PRIMARY KEY, token INTEGER NOT NULL, ids BLOB NOT NULL,
  dependencies BLOB NOT NULL);
"""
_DEPENDENCY_FIELD = "depends"
"""An entry does not change the tasks that it names in this field."""
MentionCursor = tuple[int, int]
"""A batch's number and a random token, which differs once the view has been rebuilt."""


def record_mentions(db: sqlite3.Connection, entries: Iterable[Entry]) -> None:
    """Remember the ids that a batch of `entries` refers to, and forget the oldest batch."""
    ids: set[str] = set()
    dependencies: set[str] = set()
    for entry in entries:
        if entry.body.affects_peers:
            ids.add(entry.id)
        for name in entry.body.REFS:
            value = getattr(entry.body, name)
            if isinstance(value, str):
                ids.add(value)
            elif value and name == _DEPENDENCY_FIELD:
                dependencies.update(value)
            elif value:
                ids.update(value)
    if ids or dependencies:
        lists = msgspec.json.encode(ids), msgspec.json.encode(dependencies)
        db.execute("INSERT INTO mention VALUES(NULL, random(), ?, ?)", lists)
        db.execute("DELETE FROM mention WHERE n <= last_insert_rowid() - ?", (BATCHES_MAX,))


def get_mention_cursor(db: sqlite3.Connection) -> MentionCursor:
    """Return the position of the latest batch."""
    return db.execute("SELECT n, token FROM mention ORDER BY n DESC LIMIT 1").fetchone() or (0, 0)


def read_mentions_since(
    db: sqlite3.Connection, cursor: MentionCursor, *, with_dependencies: bool = True
) -> set[str] | None:
    """Return the ids that entries have referred to after `cursor`, or None if that is unknown."""
    rows = db.execute("SELECT * FROM mention WHERE n >= ? ORDER BY n", cursor[:1]).fetchall()
    if not rows or rows[0][:2] != cursor:
        return None
    mentioned = set[str]()
    for _, _, ids, dependencies in rows[1:]:
        mentioned.update(msgspec.json.decode(ids))
        if with_dependencies:
            mentioned.update(msgspec.json.decode(dependencies))
    return mentioned
