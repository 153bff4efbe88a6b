"""Whether work is paused on all devices: an operator's signed decision in the log."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence
from typing import Annotated, ClassVar

from msgspec import Meta, Struct

from waggle.base.utils.sqlite import query_int
from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.format.statements import Gist, SignedStatement
from waggle.core.log.view.view import Tables, build_upsert_sql

PAUSE_SUBJECT = ""
"""A pause concerns no single task or device."""


class WorkPause(SignedStatement, frozen=True, kw_only=True, omit_defaults=True):
    """Stop starting tasks on all devices, or resume."""

    KIND: ClassVar[str] = "work.pause"
    SEAL: ClassVar[str] = "waggle-pause"
    TEXTS: ClassVar[tuple[str, ...]] = ("reason",)
    over: bool = False
    """True to resume work, False to pause it."""
    reason: Annotated[str, Meta(max_length=1024)] = ""

    def get_bytes_to_sign(self, space: str) -> bytes:
        """Return the bytes that the operator signs. Only the last field may have newlines."""
        action = "resume" if self.over else "pause"
        fields = (space, action, str(self.made), self.reason)
        return "\n".join(("waggle work", *fields)).encode()

    def describe(self) -> Gist:
        """Return what this decides."""
        if self.over:
            return Gist(PAUSE_SUBJECT, "pause", "", "resumed the work")
        return Gist(PAUSE_SUBJECT, "pause", "paused", "paused the work")


SCHEMA = """
CREATE TABLE work_pause(operator TEXT PRIMARY KEY, made INTEGER NOT NULL, paused INTEGER NOT NULL,
  id TEXT NOT NULL, by TEXT NOT NULL, reason TEXT NOT NULL) WITHOUT ROWID;
"""
_UPSERT_PAUSE = build_upsert_sql(
    "work_pause", "operator", "made, paused, id, by, reason", order_columns="made, paused, id"
)


class PauseFold:
    """The fold of pauses. See view/folds.py for the contract of a fold."""

    name = "pauses"
    version = 1
    kinds: tuple[type[Body], ...] = (WorkPause,)
    schema = SCHEMA
    digest_queries_by_table: Mapping[str, str] = {
        "work_pause": "SELECT * FROM work_pause ORDER BY operator"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        """Keep each operator's latest decision."""
        for entry in entries:
            body = entry.body
            if isinstance(body, WorkPause) and tables.is_signed_by_operator(
                body, body.get_bytes_to_sign(tables.space)
            ):
                row = (body.operator, body.made, not body.over, entry.id, entry.writer, body.reason)
                tables.db.execute(_UPSERT_PAUSE, row)


PAUSE_FOLD = PauseFold()


class Pause(Struct, frozen=True, kw_only=True):
    """A pause that is in effect."""

    made: int
    """When it began, in milliseconds since the epoch."""
    by: str
    """Who paused the work, as `replica/agent`."""
    reason: str


def find_active_pause(db: sqlite3.Connection) -> Pause | None:
    """Return the pause that is in effect, if any. The latest decision of any operator wins."""
    row = db.execute(
        "SELECT paused, made, by, reason FROM work_pause ORDER BY made DESC, paused DESC, operator"
    ).fetchone()
    if row is None:
        return None
    is_paused, made, by, reason = row
    if not is_paused:
        return None
    return Pause(made=made, by=by, reason=reason)


def get_last_pause_or_resume_ms(db: sqlite3.Connection) -> int:
    """Return when an operator last paused or resumed work, in milliseconds, or 0 if none did."""
    return query_int(db, "SELECT max(made) FROM work_pause")
