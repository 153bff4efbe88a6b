"""Queries to agents for a plan or a judgment, which are not attempts: their costs and failures."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Mapping, Sequence
from typing import Annotated, ClassVar

from msgspec import Meta, Struct

from waggle.agents.records.budget_windows import ChargedBody
from waggle.agents.records.runs import Usage, list_run_usage
from waggle.base.utils.clock import make_timestamp, timestamp_to_millis
from waggle.core.log.format.entry import Body, Count, Entry, Id, Millis, Name, Oid, ShortText
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables, build_filter_sql

SPEC_CHARS_MAX = 4096
SAMPLE_QUERY = "sample"
AgentSpec = Annotated[str, Meta(min_length=1, max_length=SPEC_CHARS_MAX)]


class AskEnd(ChargedBody, frozen=True, kw_only=True, omit_defaults=True):
    """An agent has answered a query, or failed to."""

    KIND: ClassVar[str] = "ask.end"
    TEXTS: ClassVar[tuple[str, ...]] = ("command",)
    REFS: ClassVar[tuple[str, ...]] = ("task",)
    command: AgentSpec
    """The agent that was asked, as it was given to `--agent`."""
    name: Name
    """The kind of query, such as `plan`, `judge`, or `sample` for an endpoint in `decide`."""
    task: Id | None = None
    """The task whose candidates were judged."""
    tokens: Count | None = None
    """How many tokens the query used, if the client reports that."""
    cost_microusd: Count | None = None
    """The cost in millionths of a dollar, if the client reports it or its tokens have a price."""
    outage: Annotated[str, Meta(max_length=64)] = ""
    """The kind of error, such as `limit`, if the client reported that it is unavailable."""
    until: Millis | None = None
    """When it expects to be available again."""


class ReviewFailure(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A worker has asked an agent for a review, and got no decision. The review stays owed."""

    KIND: ClassVar[str] = "ask.review_failed"
    TEXTS: ClassVar[tuple[str, ...]] = ("command", "reason")
    REFS: ClassVar[tuple[str, ...]] = ("task",)
    command: AgentSpec
    """The agent that was asked, as it was given to `--agent`."""
    task: Id
    """The task whose change was to be reviewed."""
    commit: Oid | None = None
    """The change, which may not be a candidate yet. None for a comparison of the candidates."""
    reason: ShortText
    """Why the review gave no decision."""
    until: Millis | None = None
    """When the agent expects to be available again, if it reported that."""


class AgentOutage(Struct, frozen=True, kw_only=True):
    """A query that an agent could not answer because its service was unavailable."""

    replica: str
    command: str
    kind: str
    at_ms: int
    until_ms: int = 0


class FailedReview(Struct, frozen=True, kw_only=True):
    """A `ReviewFailure`, as the view stores it."""

    task: str
    commit: str
    """The change, or "" for a comparison."""
    replica: str
    command: str
    reason: str
    at: int
    until_ms: int = 0


class QueryCostFold:
    """The fold of queries. See view/folds.py for the contract of a fold."""

    name = "asks"
    version = 3
    kinds: tuple[type[Body], ...] = (AskEnd, ReviewFailure)
    schema = """
CREATE TABLE ask_end(id TEXT PRIMARY KEY, task TEXT NOT NULL, replica TEXT NOT NULL,
  name TEXT NOT NULL, command TEXT NOT NULL, at INTEGER NOT NULL, tokens INTEGER,
  cost_microusd INTEGER, outage TEXT NOT NULL, until INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX ask_at ON ask_end(at);
CREATE INDEX ask_task ON ask_end(task);
CREATE INDEX ask_outage ON ask_end(at) WHERE outage <> '';
CREATE TABLE review_failure(task TEXT, id TEXT, commit_id TEXT NOT NULL, replica TEXT NOT NULL,
  command TEXT NOT NULL, reason TEXT NOT NULL, at INTEGER NOT NULL, until INTEGER NOT NULL,
  PRIMARY KEY(task, id)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "ask_end": "SELECT * FROM ask_end ORDER BY id",
        "review_failure": "SELECT * FROM review_failure ORDER BY task, id",
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        ends = [
            (entry.id, body.task or "", entry.replica, body.name, body.command, entry.at,
             body.tokens, body.cost_microusd, body.outage, body.until or 0)
            for entry in entries
            if isinstance(body := entry.body, AskEnd)
        ]  # fmt: skip
        tables.db.executemany("INSERT OR IGNORE INTO ask_end VALUES(?,?,?,?,?,?,?,?,?,?)", ends)
        failures = [
            (body.task, entry.id, body.commit or "", entry.replica, body.command, body.reason,
             entry.at, body.until or 0)
            for entry in entries
            if isinstance(body := entry.body, ReviewFailure)
        ]  # fmt: skip
        insert = "INSERT OR IGNORE INTO review_failure VALUES(?,?,?,?,?,?,?,?)"
        tables.db.executemany(insert, failures)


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


class AgentUsage(Struct, frozen=True):
    """The total of an agent's queries and runs. A value is None if it has never reported one."""

    command: str
    tokens: int | None
    cost_microusd: int | None
    unpriced: int = 0
    """How many of them that cost leaves out."""


def sum_usage_by_agent(db: sqlite3.Connection, task: str | None = None) -> list[AgentUsage]:
    """Return what agents have used for `task`, or for all tasks. One can appear several times."""
    condition, values = ("task = ?", [task]) if task else ("1", [])
    # Unlike `sum`, `total` cannot overflow on the values of an untrusted device.
    rows = db.execute(
        f"""SELECT command, iif(count(tokens), total(tokens), NULL),
          iif(count(cost_microusd), total(cost_microusd), NULL), count(*) - count(cost_microusd)
        FROM ask_end WHERE {condition} GROUP BY command""",
        values,
    )
    usages = [
        AgentUsage(command, _round_total(tokens), _round_total(cost), unpriced)
        for command, tokens, cost, unpriced in rows
    ]
    for run in list_run_usage(db, task=task):
        unpriced = int(run.cost_microusd is None)
        usages.append(AgentUsage(run.command, run.tokens, run.cost_microusd, unpriced))
    return usages


def _round_total(total: float | None) -> int | None:
    return None if total is None else round(total)


def list_sampled_endpoints(db: sqlite3.Connection, task: str) -> list[str]:
    """Return the endpoints that have replied to the step `task`, as they were specified."""
    query = "SELECT DISTINCT command FROM ask_end WHERE task = ? AND name = ? ORDER BY 1"
    return [command for (command,) in db.execute(query, (task, SAMPLE_QUERY))]


def find_sampled_endpoint(db: sqlite3.Connection, task: str, replica: str, at: int) -> str:
    """Return the endpoint that `replica` last heard on `task` up to the timestamp `at`, or "".

    The cost of a reply is recorded immediately before its sample.
    """
    query = """SELECT command FROM ask_end INDEXED BY ask_task
      WHERE task = ? AND replica = ? AND name = ? AND at <= ? ORDER BY at DESC LIMIT 1"""
    row = db.execute(query, (task, replica, SAMPLE_QUERY, at)).fetchone()
    return str(row[0]) if row else ""


def list_first_sampled_tasks(
    db: sqlite3.Connection, endpoints: Collection[str], count: int
) -> list[str]:
    """Return the task of each of the first `count` replies from any of `endpoints`."""
    condition, commands = build_filter_sql("command", endpoints)
    query = f"SELECT task FROM ask_end WHERE {condition} AND name = ? ORDER BY at LIMIT ?"
    return [task for (task,) in db.execute(query, (commands, SAMPLE_QUERY, count))]


def list_outages(db: sqlite3.Connection, since_ms: int) -> list[AgentOutage]:
    """Return the outages that were reported after `since_ms` or last beyond it, oldest first."""
    return _select_outages(db, "at >= ? OR until >= ?", make_timestamp(max(0, since_ms)), since_ms)


def list_unended_outages(db: sqlite3.Connection) -> list[AgentOutage]:
    """Return the outages whose agent has not been available for a later query, oldest first."""
    later = """SELECT 1 FROM ask_end later WHERE later.at > ask_end.at AND later.outage = ''
      AND later.replica = ask_end.replica AND later.command = ask_end.command"""
    return _select_outages(db, f"NOT EXISTS ({later})")


def _select_outages(db: sqlite3.Connection, condition: str, *values: int) -> list[AgentOutage]:
    rows = db.execute(
        "SELECT replica, command, outage, at, until FROM ask_end"
        f" WHERE outage <> '' AND ({condition}) ORDER BY at, id",
        values,
    )
    return [
        AgentOutage(
            replica=replica,
            command=command,
            kind=kind,
            at_ms=timestamp_to_millis(at),
            until_ms=until,
        )
        for replica, command, kind, at, until in rows
    ]


def list_failed_reviews(
    view: ViewSnapshot, tasks: Collection[str] | None = None
) -> list[FailedReview]:
    """Return the reviews of `tasks`, or of all, that failed on trusted devices, oldest first."""
    condition, ids = build_filter_sql("task", tasks)
    rows = view.db.execute(
        "SELECT task, commit_id, replica, command, reason, at, until FROM review_failure"
        f" WHERE {condition} ORDER BY at, id",
        (ids,),
    )
    return [
        FailedReview(
            task=task,
            commit=commit,
            replica=replica,
            command=command,
            reason=reason,
            at=at,
            until_ms=until,
        )
        for task, commit, replica, command, reason, at, until in rows
        if view.trusts(replica)
    ]
