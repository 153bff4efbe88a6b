"""The view's accepted vector: how far each log is folded."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator

import msgspec

from waggle.base.utils.sqlite import query_int

SCHEMA = """
CREATE TABLE admitted(replica TEXT PRIMARY KEY, seq INTEGER, id TEXT, at INTEGER) WITHOUT ROWID;
"""
"""The accepted vector: the end of the folded prefix of each replica's log."""
ACCEPTED_SEQ_JOIN_SQL = "LEFT JOIN (SELECT replica, seq AS accepted FROM admitted) USING(replica)"
"""Adds the column `accepted` to a table of replicas: the last accepted seq, or NULL."""


def iter_accepted_heads(db: sqlite3.Connection) -> Iterator[tuple[str, int, str, int]]:
    """Return `(replica, seq, id, timestamp)` for the last accepted entry of each log."""
    return db.execute("SELECT replica, seq, id, at FROM admitted ORDER BY replica")


def get_accepted_seqs(db: sqlite3.Connection) -> dict[str, int]:
    """Return the number of accepted entries in each log, in the table's order: by replica."""
    # One row is several times faster than one for each replica.
    query = "SELECT group_concat(replica, ' '), group_concat(seq, ' ') FROM admitted"
    replicas, seqs = db.execute(query).fetchone()
    if not replicas:
        return {}
    return dict(zip(replicas.split(), map(int, seqs.split()), strict=True))


def list_log_ends(db: sqlite3.Connection, replicas: Iterable[str] | None) -> list[tuple[str, int]]:
    """Return the last accepted timestamp of each of `replicas` or of all logs, latest first."""
    if replicas is None:
        return db.execute("SELECT replica, at FROM admitted ORDER BY at DESC").fetchall()
    query = "SELECT replica, at FROM json_each(?) JOIN admitted ON replica = value ORDER BY at DESC"
    return db.execute(query, (msgspec.json.encode([*replicas]).decode(),)).fetchall()


def has_several_logs(db: sqlite3.Connection) -> bool:
    """Return whether entries of more than one log are accepted."""
    return db.execute("SELECT 1 FROM admitted LIMIT 1 OFFSET 1").fetchone() is not None


def join_accepted_head_ids(db: sqlite3.Connection) -> str:
    """Return a text that changes with any accepted entry: the last id of each log."""
    return db.execute("SELECT group_concat(id) FROM admitted").fetchone()[0] or ""


def get_latest_timestamp(db: sqlite3.Connection) -> int:
    """Return the latest timestamp of any folded entry, or 0."""
    return query_int(db, "SELECT max(at) FROM admitted")


def set_accepted_head(
    db: sqlite3.Connection, replica: str, seq: int, entry_id: str, timestamp: int
) -> None:
    """Advance the accepted vector, in the same transaction that folded the entries."""
    db.execute(
        "INSERT OR REPLACE INTO admitted VALUES(?,?,?,?)", (replica, seq, entry_id, timestamp)
    )
