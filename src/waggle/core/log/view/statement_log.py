"""Every operator's latest statement on each matter, to find those that this device ignores.

Rulings are not here; see votes/rulings.py. No rule reads the table, so the digest leaves it out.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Mapping
from itertools import chain
from typing import cast

import msgspec
from msgspec import Struct

from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.format.statements import SignedStatement, is_validly_signed
from waggle.core.log.view.folds import Tables

SCHEMA = """
CREATE TABLE statement(subject TEXT, topic TEXT, operator TEXT, made INTEGER NOT NULL,
  value TEXT NOT NULL, replica TEXT NOT NULL, summary TEXT NOT NULL, counts INTEGER NOT NULL,
  PRIMARY KEY(subject, topic, operator)) WITHOUT ROWID;
CREATE INDEX statement_ignored ON statement(operator) WHERE NOT counts;
"""
_UPSERT = """INSERT INTO statement VALUES(?,?,?,?,?,?,?,?) ON CONFLICT DO UPDATE
  SET made=excluded.made, value=excluded.value, replica=excluded.replica, summary=excluded.summary
  WHERE (excluded.made, excluded.value, excluded.replica) > (made, value, replica)"""


class IgnoredDecision(Struct, frozen=True):
    """A validly signed decision that does not count here, and that no later one has replaced."""

    made: int
    replica: str
    """The device in whose log it is."""
    operator: str
    summary: str
    """What was decided, such as `paused the work`."""


def record_statements(tables: Tables, entries_by_kind: Mapping[type[Body], list[Entry]]) -> None:
    """Store the validly signed statements among the entries, and whether their signers count."""
    kinds = [kind for kind in entries_by_kind if issubclass(kind, SignedStatement)]
    for entry in chain.from_iterable(entries_by_kind[kind] for kind in kinds):
        body = cast("SignedStatement", entry.body)
        gist = body.describe()
        if gist is None or not is_validly_signed(body, tables.space):
            continue
        key = (gist.subject, gist.topic, body.operator)
        counts = body.operator in tables.operators
        values = (body.made, gist.value, entry.replica, gist.summary, counts)
        tables.db.execute(_UPSERT, (*key, *values))


def list_ignored_statements(
    db: sqlite3.Connection, own_replica: str, subjects: Collection[str] | None
) -> list[IgnoredDecision]:
    """Return the statements about `subjects`, or about any, that would change something here."""
    condition = "?1 = 'null'"
    if subjects is not None:
        condition = "subject IN (SELECT value FROM json_each(?1))"
    rows = db.execute(
        f"""SELECT subject, topic, value, made, replica, operator, summary FROM statement
        WHERE NOT counts AND {condition}""",
        (msgspec.json.encode(subjects).decode(),),
    )
    ignored = []
    for subject, topic, value, *fields in rows.fetchall():
        decision = IgnoredDecision(*fields)
        if (subject, value) == (own_replica, "trusted"):  # a device trusts itself anyway
            continue
        in_force = db.execute(
            "SELECT made, value FROM statement WHERE subject = ? AND topic = ? AND counts"
            " ORDER BY made DESC, value",
            (subject, topic),
        ).fetchone()
        in_force_ms, in_force_value = in_force or (0, "")
        if decision.made >= in_force_ms and value != in_force_value:
            ignored.append(decision)
    return ignored


def is_trusted_elsewhere(db: sqlite3.Connection, own_replicas: Collection[str]) -> bool:
    """Return whether another device has said that it trusts one of `own_replicas`."""
    rows = db.execute(
        "SELECT replica FROM statement WHERE value = 'trusted'"
        " AND subject IN (SELECT value FROM json_each(?))",
        (msgspec.json.encode(list(own_replicas)).decode(),),
    )
    return any(replica not in own_replicas for (replica,) in rows)


def find_deciding_device(db: sqlite3.Connection, subject: str, operator: str) -> str:
    """Return the device that recorded the last decision of `operator` on `subject`, or ""."""
    query = "SELECT replica FROM statement WHERE subject=? AND operator=? ORDER BY made DESC"
    row = db.execute(query, (subject, operator)).fetchone()
    return row[0] if row else ""
