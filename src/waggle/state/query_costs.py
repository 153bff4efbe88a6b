"""The cost of queries to agents for a plan or a judgment, which are not attempts at a task."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence
from typing import Annotated, ClassVar

from msgspec import Meta

from waggle.log.entry import Body, Count, Entry, Id, Name
from waggle.state.runs import Usage
from waggle.utils.clock import make_timestamp
from waggle.view.view import Tables


class AskEnd(Body, frozen=True, kw_only=True, omit_defaults=True):
    """An agent has answered a query, or failed to."""

    KIND: ClassVar[str] = "ask.end"
    TEXTS: ClassVar[tuple[str, ...]] = ("command",)
    REFS: ClassVar[tuple[str, ...]] = ("task",)
    command: Annotated[str, Meta(min_length=1, max_length=4096)]
    name: Name
    """The kind of query, such as `plan`, `judge`, or `sample` for an endpoint in `decide`."""
    task: Id | None = None
    """The task whose candidates were judged."""
    tokens: Count | None = None
    cost_microusd: Count | None = None
    """The cost that the client reports, in millionths of a dollar."""


class QueryCostFold:
    """The fold of query costs. See view/view.py for the contract of a fold."""

    name = "asks"
    version = 1
    kinds: tuple[type[Body], ...] = (AskEnd,)
    schema = """
CREATE TABLE ask_end(id TEXT PRIMARY KEY, task TEXT NOT NULL, replica TEXT NOT NULL,
  name TEXT NOT NULL, command TEXT NOT NULL, at INTEGER NOT NULL, tokens INTEGER,
  cost_microusd INTEGER) WITHOUT ROWID;
CREATE INDEX ask_at ON ask_end(at);
"""
    digest_queries_by_table: Mapping[str, str] = {"ask_end": "SELECT * FROM ask_end ORDER BY id"}

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        rows = [
            (entry.id, body.task or "", entry.replica, body.name, body.command, entry.at,
             body.tokens, body.cost_microusd)
            for entry in entries
            if isinstance(body := entry.body, AskEnd)
        ]  # fmt: skip
        tables.db.executemany("INSERT OR IGNORE INTO ask_end VALUES(?,?,?,?,?,?,?,?)", rows)


QUERY_COST_FOLD = QueryCostFold()


def list_query_usage(
    db: sqlite3.Connection, since_ms: int = 0, task: str | None = None
) -> list[Usage]:
    """Return the usage of queries since `since_ms`, in order. Planning queries have no task."""
    rows = db.execute(
        """SELECT task, replica, name, command, at, NULL, tokens, cost_microusd, 1
        FROM ask_end
        WHERE at >= ?1 AND (?2 IS NULL OR task = ?2) ORDER BY at, id""",
        (make_timestamp(since_ms), task),
    )
    return [Usage(*row) for row in rows]
