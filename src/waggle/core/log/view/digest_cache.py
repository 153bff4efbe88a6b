"""The digests of chosen answers, kept so that a question does not reread the chain before it.

They depend on whom the reader trusts, so readers write them and no fold does. The table is a cache,
and not part of the view's digest. If a question has a row, so has every question that it depends
on. The rows are valid for the entries up to a cursor of mentions.py.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from waggle.core.log.view.mentions import MentionCursor, get_mention_cursor

SCHEMA = """
CREATE TABLE chosen_digest(task TEXT PRIMARY KEY, digest TEXT NOT NULL,
  flags INTEGER NOT NULL, depends TEXT NOT NULL, withdrawn TEXT NOT NULL, disputed TEXT NOT NULL,
  lapsed_ms INTEGER NOT NULL, correction TEXT NOT NULL, corrected_ms INTEGER NOT NULL)
  WITHOUT ROWID;
CREATE INDEX chosen_digest_flagged ON chosen_digest(task) WHERE flags;
CREATE TABLE chosen_digest_state(premises TEXT NOT NULL, batch INTEGER NOT NULL,
  token INTEGER NOT NULL);
"""
_COLUMNS = "digest, flags, depends, withdrawn, disputed, lapsed_ms, correction, corrected_ms"
_VOLATILE = 1
_MISRECORDED = 2
_REPLACED = 4
_CONFLICT = 8


class CachedDigest(Struct, frozen=True, gc=False):
    """What the questions after a question need to know about it."""

    digest: str
    """That of its chosen answer, or "" if it has none."""
    is_volatile: bool = False
    """Whether it can change without an entry that names the question or one of its answers."""
    depends: str = ""
    """The ids of its dependencies that had arrived, separated by spaces."""
    is_misrecorded: bool = False
    """Whether its task is marked as done with an answer that is not the chosen one."""
    is_replaced: bool = False
    """Whether it is a step that is no longer asked."""
    has_conflict: bool = False
    withdrawn: str = ""
    """A question that somebody has dropped or removed: this one, or one that it builds on."""
    disputed: str = ""
    """Likewise a question whose answer is disputed."""
    lapsed_ms: int = 0
    """The latest `AnswerDecision.lapsed_ms` of this question and those before it."""
    correction: str = ""
    """Identifies the answer if a person has changed only fields that `digest` does not cover."""
    corrected_ms: int = 0

    @property
    def flags(self) -> int:
        """The value of the column `flags`."""
        return (
            _VOLATILE * self.is_volatile
            + _MISRECORDED * self.is_misrecorded
            + _REPLACED * self.is_replaced
            + _CONFLICT * self.has_conflict
        )


class CacheState(Struct, frozen=True):
    """What the rows are valid for."""

    premises: str
    """The trust that they were read with, and the version of the rules that wrote them."""
    cursor: MentionCursor


def read_state(db: sqlite3.Connection) -> CacheState | None:
    row = db.execute("SELECT * FROM chosen_digest_state").fetchone()
    if row is None:
        return None
    premises, batch, token = row
    return CacheState(premises, (batch, token))


def find_digest(db: sqlite3.Connection, task: str) -> CachedDigest | None:
    query = f"SELECT {_COLUMNS} FROM chosen_digest WHERE task = ?"
    row = db.execute(query, (task,)).fetchone()
    if row is None:
        return None
    return _build_digest(row)


def _build_digest(row: Sequence[Any]) -> CachedDigest:
    digest, flags, depends, withdrawn, disputed, lapsed_ms, correction, corrected_ms = row
    return CachedDigest(
        digest,
        is_volatile=bool(flags & _VOLATILE),
        depends=depends,
        is_misrecorded=bool(flags & _MISRECORDED),
        is_replaced=bool(flags & _REPLACED),
        has_conflict=bool(flags & _CONFLICT),
        withdrawn=withdrawn,
        disputed=disputed,
        lapsed_ms=lapsed_ms,
        correction=correction,
        corrected_ms=corrected_ms,
    )


def _build_row(item: CachedDigest) -> tuple[str | int, ...]:
    correction = item.correction, item.corrected_ms
    obstacles = item.withdrawn, item.disputed, item.lapsed_ms
    return item.digest, item.flags, item.depends, *obstacles, *correction


def read_flags(db: sqlite3.Connection) -> dict[str, int]:
    """Return the `flags` of every row, by task."""
    return dict(db.execute("SELECT task, flags FROM chosen_digest"))


def read_suspects(db: sqlite3.Connection, tasks_json: str) -> dict[str, CachedDigest]:
    """Return the rows of the tasks in the JSON array `tasks_json`, and all volatile ones."""
    rows = db.execute(
        f"""SELECT task, {_COLUMNS} FROM json_each(?) CROSS JOIN chosen_digest ON task = value
        UNION ALL SELECT task, {_COLUMNS} FROM chosen_digest WHERE flags AND flags & {_VOLATILE}""",
        (tasks_json,),
    )
    return {task: _build_digest(columns) for task, *columns in rows}


def save_digests(
    db: sqlite3.Connection,
    before: CacheState | None,
    after: CacheState,
    outdated: Iterable[str] | None,
    digests: Mapping[str, CachedDigest],
) -> bool:
    """Delete the `outdated` rows, or all for None, and store `digests`. Needs a transaction.

    Write nothing and return False if entries have arrived since `after`, or if another reader has
    moved the cache from `before` to a different state.
    """
    if get_mention_cursor(db) != after.cursor or read_state(db) not in (before, after):
        return False
    if outdated is None:
        db.execute("DELETE FROM chosen_digest")
    else:
        db.executemany("DELETE FROM chosen_digest WHERE task = ?", [(task,) for task in outdated])
    rows = [(task, *_build_row(item)) for task, item in digests.items()]
    db.executemany("INSERT OR REPLACE INTO chosen_digest VALUES(?,?,?,?,?,?,?,?,?)", rows)
    db.execute("DELETE FROM chosen_digest_state")
    db.execute("INSERT INTO chosen_digest_state VALUES(?,?,?)", (after.premises, *after.cursor))
    return True
