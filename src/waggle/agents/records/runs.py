"""Runs: single attempts by an agent at a task, stored as entries so that a race can be resumed."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.agents.records.run_entries import (
    BUDGET_PAUSE,
    Checkpoint,
    FinishedWork,
    RunEnd,
    RunPhase,
    RunPlan,
    RunUsage,
)
from waggle.base.utils.clock import make_timestamp
from waggle.base.utils.parsing import decode_json
from waggle.base.utils.sqlite import query_int
from waggle.core.events import EndStatus, WorkPhase
from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import (
    Tables,
    build_filter_sql,
    build_upsert_sql,
    decode_json_strings,
    encode_json_array,
)

__all__ = ["Checkpoint", "FinishedWork", "RunEnd", "RunPhase", "RunPlan", "RunUsage"]
"""The entry kinds, which other modules and stored pickles look for here."""


class Run(Struct, frozen=True, kw_only=True):
    """A run as stored in the view. `status` is None until it has ended."""

    task: str
    slot: int
    name: str
    command: str
    model: str | None
    vendor: str | None
    status: EndStatus | None
    exit: int | None
    duration_ms: int
    candidate: str | None
    note: str
    until: int | None = None
    tokens: int | None = None
    cost_microusd: int | None = None
    used_model: str | None = None
    session: str | None = None
    base: str | None = None

    @property
    def is_pending(self) -> bool:
        """Whether its agent still has work to do."""
        return self.status in {None, "paused"}

    @property
    def is_resumable_by_race(self) -> bool:
        """Whether a race resumes it. A run that a worker started is left to the worker."""
        return self.is_pending and self.base is None

    @property
    def label(self) -> str:
        """The run's name in refs and directories."""
        return f"run-{self.slot}"


class RunFold:
    """The fold of runs: the first plan and the latest end and usage of each run."""

    name = "runs"
    version = 9
    kinds: tuple[type[Body], ...] = (RunPlan, RunEnd, RunPhase, RunUsage)
    schema = """
CREATE TABLE run_plan(task TEXT, replica TEXT, slot INTEGER, name TEXT NOT NULL,
  command TEXT NOT NULL, model TEXT, vendor TEXT, base TEXT, based_on TEXT, rebases TEXT,
  at INTEGER NOT NULL, PRIMARY KEY(task, replica, slot)) WITHOUT ROWID;
CREATE INDEX run_plan_race ON run_plan(task) WHERE based_on IS NULL;
CREATE TABLE run_end(task TEXT, replica TEXT, slot INTEGER, status TEXT NOT NULL, exit INTEGER,
  duration_ms INTEGER NOT NULL, candidate TEXT, note TEXT NOT NULL, until INTEGER, tokens INTEGER,
  cost_microusd INTEGER, model TEXT, session TEXT, finished TEXT,
  prompt_too_long INTEGER NOT NULL, error_kind TEXT NOT NULL, task_at_fault INTEGER NOT NULL,
  at INTEGER NOT NULL, PRIMARY KEY(task, replica, slot)) WITHOUT ROWID;
CREATE INDEX run_end_paused ON run_end(status) WHERE status = 'paused';
CREATE TABLE run_phase(task TEXT, replica TEXT, slot INTEGER, phase TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(task, replica, slot, phase)) WITHOUT ROWID;
CREATE INDEX run_phase_at ON run_phase(at);
CREATE TABLE run_usage(task TEXT, replica TEXT, slot INTEGER, tokens INTEGER,
  cost_microusd INTEGER, unpriced_tokens INTEGER NOT NULL, at INTEGER NOT NULL,
  PRIMARY KEY(task, replica, slot)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "run_plan": "SELECT * FROM run_plan ORDER BY task, replica, slot",
        "run_end": "SELECT * FROM run_end ORDER BY task, replica, slot",
        "run_phase": "SELECT * FROM run_phase ORDER BY task, replica, slot, phase",
        "run_usage": "SELECT * FROM run_usage ORDER BY task, replica, slot",
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        for entry in entries:
            body = entry.body
            if isinstance(body, RunPlan):
                tables.db.execute(
                    _UPSERT_PLAN,
                    (body.task, entry.replica, body.slot, body.name, body.command, body.model,
                     body.vendor, body.base,
                     None if body.on is None else msgspec.json.encode(body.on).decode(),
                     body.refits, entry.at),
                )  # fmt: skip
            elif isinstance(body, RunEnd):
                tables.db.execute(
                    _UPSERT_END,
                    (body.task, entry.replica, body.slot, body.status, body.exit,
                     body.duration_ms, body.candidate, body.note, body.until, body.tokens,
                     body.cost_microusd, body.model, body.session,
                     body.finished and msgspec.json.encode(body.finished).decode(),
                     body.prompt_too_long, body.error_kind, body.task_at_fault, entry.at),
                )  # fmt: skip
            elif isinstance(body, RunPhase):
                phase = "waiting" if body.waits else body.phase
                row = body.task, entry.replica, body.slot, phase, entry.at
                tables.db.execute(_UPSERT_PHASE, row)
            elif isinstance(body, RunUsage):
                amounts = body.tokens, body.cost_microusd, body.unpriced_tokens
                tables.db.execute(
                    _UPSERT_USAGE, (body.task, entry.replica, body.slot, *amounts, entry.at)
                )


_UPSERT_PLAN = """INSERT INTO run_plan VALUES(?,?,?,?,?,?,?,?,?,?,?)
  ON CONFLICT DO UPDATE SET name=excluded.name, command=excluded.command, model=excluded.model,
    vendor=excluded.vendor, base=excluded.base, based_on=excluded.based_on,
    rebases=excluded.rebases, at=excluded.at
  WHERE excluded.at < at"""
_UPSERT_END = build_upsert_sql(
    "run_end",
    "task, replica, slot",
    "status, exit, duration_ms, candidate, note, until, tokens, cost_microusd, model, session, "
    "finished, prompt_too_long, error_kind, task_at_fault, at",
)
_UPSERT_USAGE = build_upsert_sql(
    "run_usage", "task, replica, slot", "tokens, cost_microusd, unpriced_tokens, at"
)
_UPSERT_PHASE = build_upsert_sql("run_phase", "task, replica, slot, phase", "at")
RUN_FOLD = RunFold()


SANDBOX_VIEWS_SQL = """
CREATE TEMP VIEW run_plan AS SELECT * FROM main.run_plan WHERE replica || '/' || name = viewer();
CREATE TEMP VIEW run_end AS SELECT * FROM main.run_end
  WHERE (task, replica, slot) IN (SELECT task, replica, slot FROM temp.run_plan);
CREATE TEMP VIEW run_phase AS SELECT * FROM main.run_phase
  WHERE (task, replica, slot) IN (SELECT task, replica, slot FROM temp.run_plan);
CREATE TEMP VIEW run_usage AS SELECT * FROM main.run_usage
  WHERE (task, replica, slot) IN (SELECT task, replica, slot FROM temp.run_plan);
CREATE TEMP VIEW checkpoint AS SELECT * FROM main.checkpoint WHERE writer = viewer();
"""
"""An agent in a race sees only its own runs."""


def list_runs(db: sqlite3.Connection, task: str, replica: str | None = None) -> list[Run]:
    """Return a task's runs, on one replica or on all, ordered by slot."""
    rows = db.execute(
        """SELECT p.task, p.slot, p.name, p.command, p.model, p.vendor, e.status, e.exit,
          coalesce(e.duration_ms, 0), e.candidate, coalesce(e.note, ''), e.until, e.tokens,
          e.cost_microusd, e.model, e.session, p.base
        FROM run_plan p LEFT JOIN run_end e USING (task, replica, slot)
        WHERE p.task = ?1 AND (?2 IS NULL OR p.replica = ?2) ORDER BY p.slot, p.replica""",
        (task, replica),
    )
    field_names = Run.__struct_fields__
    return [Run(**dict(zip(field_names, row, strict=True))) for row in rows]


def list_task_agents(db: sqlite3.Connection, task: str) -> list[str]:
    """Return the agents of a task's races, as `replica/agent`."""
    rows = db.execute("SELECT DISTINCT replica, name FROM run_plan WHERE task=?", (task,))
    return [f"{replica}/{name}" for replica, name in rows]


def get_plan_timestamp(db: sqlite3.Connection, task: str, replica: str, slot: int) -> int:
    """Return the timestamp at which a run was planned, or 0 if it was not."""
    query = "SELECT at FROM run_plan WHERE task=? AND replica=? AND slot=?"
    return query_int(db, query, task, replica, slot)


def list_planned_tasks(db: sqlite3.Connection, replica: str) -> list[str]:
    """Return the tasks for which a replica has planned runs."""
    rows = db.execute("SELECT DISTINCT task FROM run_plan WHERE replica=?", (replica,))
    return [task for (task,) in rows]


def list_race_tasks(db: sqlite3.Connection) -> set[str]:
    """Return the tasks that agents have run on, but never at a worker's request."""
    rows = db.execute(
        """SELECT task FROM run_plan p INDEXED BY run_plan_race WHERE based_on IS NULL
        AND NOT EXISTS(SELECT 1 FROM run_plan WHERE task = p.task AND based_on IS NOT NULL)"""
    )
    return {task for (task,) in rows}


def filter_worker_tasks(db: sqlite3.Connection, tasks: Iterable[str]) -> set[str]:
    """Return those of `tasks` on which a worker has planned a run."""
    rows = db.execute(
        "SELECT DISTINCT task FROM json_each(?) JOIN run_plan ON task = value"
        " WHERE based_on IS NOT NULL",
        (encode_json_array(tasks),),
    )
    return {task for (task,) in rows}


class PlannedRun(Struct, frozen=True):
    """A run on any device, with its end if it has one."""

    task: str
    replica: str
    slot: int
    name: str
    command: str
    vendor: str | None
    at: int
    based_on: tuple[str, ...]
    rebases: str | None
    status: EndStatus | None
    ended_at: int
    duration_ms: int
    candidate: str | None
    note: str
    until: int | None
    cost_microusd: int | None
    prompt_too_long: int = 0
    phase: str | None = None
    """Its latest phase apart from setup, which a resumed run repeats. None once it has ended."""
    error_kind: str = ""
    task_at_fault: int = 0


def list_finished_work(db: sqlite3.Connection, task: str) -> list[tuple[str, str, FinishedWork]]:
    """Return the device, the agent's command and the work of each run that awaits its tests."""
    rows = db.execute(
        "SELECT replica, command, finished FROM run_end e JOIN run_plan USING (task, replica, slot)"
        " WHERE task = ? AND finished IS NOT NULL ORDER BY e.at",
        (task,),
    )
    return [(replica, command, decode_json(work, FinishedWork)) for replica, command, work in rows]


def filter_unjudged_tasks(db: sqlite3.Connection, tasks: Iterable[str]) -> set[str]:
    """Return those of `tasks` with a submitted change whose verdict is missing.

    A change does not count once another run of its task has been planned.
    """
    rows = db.execute(
        """SELECT task FROM json_each(?) JOIN run_phase h ON h.task = value
        LEFT JOIN run_end e USING (task, replica, slot)
        WHERE phase IN ('waiting', 'tests') AND (e.status IS NULL OR e.finished IS NOT NULL)
          AND NOT EXISTS(SELECT 1 FROM run_plan p WHERE p.task = h.task AND p.at > h.at)""",
        (encode_json_array(tasks),),
    )
    return {task for (task,) in rows}


def has_paused_run(db: sqlite3.Connection) -> bool:
    """Return whether any run has ever ended with its agent paused."""
    return db.execute("SELECT 1 FROM run_end WHERE status = 'paused'").fetchone() is not None


def read_budget_pauses(db: sqlite3.Connection) -> list[tuple[str, str, str]]:
    """Return the task, device and note of each task's last run, if a budget has paused that."""
    return db.execute(
        """SELECT task, replica, note FROM run_end e WHERE status = 'paused' AND error_kind = ?
        AND NOT EXISTS(SELECT 1 FROM run_plan p WHERE p.task = e.task AND p.at > e.at)
        ORDER BY at""",
        (BUDGET_PAUSE,),
    ).fetchall()


def _select_planned_runs(
    db: sqlite3.Connection, clauses: str, *values: int | str
) -> list[PlannedRun]:
    rows = db.execute(
        f"""SELECT p.task, p.replica, p.slot, p.name, p.command, p.vendor, p.at,
          coalesce(p.based_on, '[]'), p.rebases, e.status, coalesce(e.at, 0),
          coalesce(e.duration_ms, 0), e.candidate, coalesce(e.note, ''), e.until, e.cost_microusd,
          coalesce(e.prompt_too_long, 0), (SELECT phase FROM run_phase WHERE e.status IS NULL AND
            (task, replica, slot) = (p.task, p.replica, p.slot) AND phase <> 'setup'
            ORDER BY at DESC LIMIT 1), coalesce(e.error_kind, ''), coalesce(e.task_at_fault, 0)
        FROM run_plan p LEFT JOIN run_end e USING (task, replica, slot) {clauses}""",
        values,
    )
    return [PlannedRun(*row[:7], decode_json_strings(row[7]), *row[8:]) for row in rows]  # type: ignore[call-arg]


def list_worker_runs(
    db: sqlite3.Connection, tasks: Iterable[str] | None = None
) -> list[PlannedRun]:
    """Return the runs that workers planned for `tasks`, or for all, in planning order."""
    condition, ids = build_filter_sql("p.task", tasks)
    clauses = f"WHERE p.based_on IS NOT NULL AND {condition} ORDER BY p.at, p.replica"
    return _select_planned_runs(db, clauses, ids)


def list_trusted_worker_runs(
    view: ViewSnapshot, tasks: Iterable[str] | None = None
) -> list[PlannedRun]:
    """Return those of `list_worker_runs` that count for the queue."""
    return [run for run in list_worker_runs(view.db, tasks) if view.trusts(run.replica)]


def list_agent_runs(db: sqlite3.Connection, replica: str, command: str) -> list[PlannedRun]:
    """Return the runs of the agent `command` on the device `replica`, in races and workers."""
    return _select_planned_runs(db, "WHERE p.replica = ? AND p.command = ?", replica, command)


def list_rebase_runs(view: ViewSnapshot, task: str) -> list[PlannedRun]:
    """Return the trusted runs that were to rebase a candidate of `task`, in planning order."""
    clauses = "WHERE p.task = ? AND p.rebases IS NOT NULL ORDER BY p.at"
    return [run for run in _select_planned_runs(view.db, clauses, task) if view.trusts(run.replica)]


def list_rebases(db: sqlite3.Connection, task: str) -> list[tuple[str, str | None]]:
    """Return each candidate of `task` that an agent was asked to rebase, with the result if any."""
    query = """SELECT rebases, candidate FROM run_plan LEFT JOIN run_end USING(task, replica, slot)
      WHERE task = ? AND rebases IS NOT NULL"""
    return db.execute(query, (task,)).fetchall()


def list_runs_ended_since(db: sqlite3.Connection, since_ms: int) -> list[PlannedRun]:
    """Return the runs that ended since `since_ms`, in order."""
    return _select_planned_runs(
        db, "WHERE e.at >= ? ORDER BY e.at, p.replica, p.slot", make_timestamp(since_ms)
    )


class OpenRun(Struct, frozen=True):
    """A run whose latest phase has not ended. It may have been killed."""

    task: str
    replica: str
    slot: int
    name: str
    is_race: int
    phase: WorkPhase
    phase_at: int
    started_at: int
    tokens: int | None
    cost_microusd: int | None
    seen_at: int
    """When it last reported that it was running."""


def list_open_runs(db: sqlite3.Connection, since_ms: int, task: str | None) -> list[OpenRun]:
    """Return the runs whose current phase began since `since_ms`, in planning order."""
    rows = db.execute(
        """SELECT task, replica, slot, p.name, p.based_on IS NULL, h.phase, h.at,
          CASE h.phase WHEN 'setup' THEN h.at ELSE coalesce((SELECT at FROM run_phase WHERE
            (task, replica, slot, phase) = (h.task, h.replica, h.slot, 'agent')), h.at) END,
          u.tokens, u.cost_microusd, (SELECT max(at) FROM run_phase
            WHERE (task, replica, slot) = (h.task, h.replica, h.slot))
        FROM run_phase h JOIN run_plan p USING (task, replica, slot)
        LEFT JOIN run_end e USING (task, replica, slot)
        LEFT JOIN run_usage u USING (task, replica, slot)
        WHERE h.at >= ?1 AND (?2 IS NULL OR task = ?2) AND h.phase <> 'over'
          AND h.at > coalesce(e.at, 0) AND h.at = (SELECT max(at) FROM run_phase
            WHERE (task, replica, slot) = (h.task, h.replica, h.slot) AND phase <> 'alive')
        ORDER BY p.at, replica, slot""",
        (make_timestamp(since_ms), task),
    )
    return [OpenRun(*row) for row in rows]


class Usage(Struct, frozen=True):
    """The usage of a run. A value is None if its client does not report it."""

    task: str
    replica: str
    name: str
    command: str
    at: int
    candidate: str | None
    tokens: int | None
    cost_microusd: int | None
    is_query: int = 0
    """Whether this was a query to the agent instead of an attempt at a task."""
    unpriced_tokens: int = 0
    """The tokens that its cost, if it has one, does not cover."""


def list_run_usage(
    db: sqlite3.Connection, since_ms: int = 0, task: str | None = None
) -> list[Usage]:
    """Return the usage of the runs that ended or reported usage since `since_ms`, in order.

    Each run has one record, even if it was resumed, because every report covers the whole run.
    """
    condition = "task = ?2" if task else "?2 IS NULL"  # with an OR, SQLite would use no index
    rows = db.execute(
        f"""SELECT task, replica, p.name, p.command, max(r.at) AS last_at, max(r.candidate),
          max(r.tokens), max(r.cost_microusd), 0, max(r.unpriced_tokens)
        FROM (SELECT task, replica, slot, at, candidate, tokens, cost_microusd,
          0 AS unpriced_tokens FROM run_end WHERE {condition}
          UNION ALL SELECT task, replica, slot, at, NULL, tokens, cost_microusd, unpriced_tokens
          FROM run_usage WHERE {condition}) r
        JOIN run_plan p USING (task, replica, slot)
        GROUP BY task, replica, slot HAVING last_at >= ?1 ORDER BY last_at, replica, slot""",
        (make_timestamp(since_ms), task),
    )
    return [Usage(*row) for row in rows]


def list_run_prices(db: sqlite3.Connection, since_ms: int) -> list[int | None]:
    """Return only the prices of `list_run_usage`, in millionths of a dollar and unordered."""
    rows = db.execute(
        """SELECT max(coalesce(e.cost_microusd, u.cost_microusd),
          coalesce(u.cost_microusd, e.cost_microusd))
        FROM run_end e LEFT JOIN run_usage u USING (task, replica, slot)
        CROSS JOIN run_plan USING (task, replica, slot) WHERE e.at >= ?1 OR u.at >= ?1
        UNION ALL SELECT u.cost_microusd
        FROM run_usage u LEFT JOIN run_end e USING (task, replica, slot)
        CROSS JOIN run_plan USING (task, replica, slot) WHERE u.at >= ?1 AND e.at IS NULL""",
        (make_timestamp(since_ms),),
    )
    return [price for (price,) in rows]


# --- Checkpoints ---------------------------------------------------------------------------------
# A checkpoint is saved progress from which another agent can resume. Its content is a commit on a
# local ref, which the next checkpoint replaces, and only its metadata is an entry. No work is lost
# when an agent dies, and the log stays small.


class LatestCheckpoint(Struct, frozen=True):
    """The latest checkpoint of a run."""

    run: str
    writer: str
    commit: str
    n: int
    size: int
    at: int
    note: str | None


class CheckpointFold:
    """The fold of checkpoints: the latest for each task, writer and run."""

    name = "checkpoints"
    version = 1
    kinds: tuple[type[Body], ...] = (Checkpoint,)
    schema = """
CREATE TABLE checkpoint(task TEXT, writer TEXT, run TEXT, commit_id TEXT NOT NULL,
  n INTEGER NOT NULL, size INTEGER NOT NULL, at INTEGER NOT NULL, note TEXT,
  PRIMARY KEY(task, writer, run)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "checkpoint": "SELECT * FROM checkpoint ORDER BY task, writer, run"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        """Fold a batch. A writer's timestamps are unique, so there is one latest checkpoint."""
        rows = [
            (body.task, entry.writer, body.run, body.commit, body.n, body.size, entry.at, body.note)
            for entry in entries
            if isinstance(body := entry.body, Checkpoint)
        ]
        tables.db.executemany(_UPSERT_CHECKPOINT, rows)


_UPSERT_CHECKPOINT = build_upsert_sql(
    "checkpoint", "task, writer, run", "commit_id, n, size, at, note"
)
CHECKPOINT_FOLD = CheckpointFold()


def list_latest_checkpoints(db: sqlite3.Connection, task: str) -> list[LatestCheckpoint]:
    """Return the latest checkpoint of each of a task's runs, ordered by run."""
    rows = db.execute(
        "SELECT run, writer, commit_id, n, size, at, note FROM checkpoint WHERE task=?"
        " ORDER BY run, writer",
        (task,),
    )
    return [LatestCheckpoint(*row) for row in rows]


def iter_all_latest_checkpoints(
    db: sqlite3.Connection, tasks: Iterable[str] | None = None
) -> Iterator[tuple[str, LatestCheckpoint]]:
    """Yield the task and the latest checkpoint of every run of `tasks`, by task and run."""
    condition, ids = build_filter_sql("task", tasks)
    rows = db.execute(
        "SELECT task, run, writer, commit_id, n, size, at, note FROM checkpoint"
        f" WHERE {condition} ORDER BY task, run, writer",
        (ids,),
    )
    return ((row[0], LatestCheckpoint(*row[1:])) for row in rows)


def get_checkpoint_ref(space: str, task: str, run: str) -> str:
    """Return the name of the local ref that holds a run's latest checkpoint."""
    from waggle.base.git.private_refs import format_private_ref

    return format_private_ref("checkpoint", space, task[:16], run)
