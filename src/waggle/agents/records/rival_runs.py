"""When the other attempts at a task ran, which decides the facts that an agent cannot see."""

from __future__ import annotations

import sqlite3

from waggle.core.state.registers import ALWAYS


def build_rival_runs_sql(task: str, viewer: str) -> str:
    """Return the query for the runs on `task` other than `viewer`'s, given as SQL expressions.

    Each row has a writer and the timestamps between which it ran. A paused or stopped run has no
    end yet, because it can be resumed.
    """
    return f"""SELECT replica || '/' || name AS writer, p.at AS since,
  CASE WHEN e.status NOT IN ('paused', 'stopped') THEN e.at ELSE {ALWAYS} END AS until
FROM main.run_plan p LEFT JOIN main.run_end e USING (task, replica, slot)
WHERE task = {task} AND replica || '/' || name <> {viewer}"""


SANDBOX_VIEWS_SQL = f"""
CREATE TEMP VIEW rival_run AS {build_rival_runs_sql("race_task()", "viewer()")};
"""


def find_task_writer_was_racing_on(db: sqlite3.Connection, writer: str, at: int) -> str | None:
    """Return the task that `writer` was racing on at timestamp `at`, or None if there was none."""
    replica, _, name = writer.partition("/")
    row = db.execute(
        """SELECT p.task FROM run_plan p JOIN run_end e USING (task, replica, slot)
        WHERE p.replica = ?3 AND p.name = ?1 AND ?2 BETWEEN p.at AND e.at
        ORDER BY p.at DESC LIMIT 1""",
        (name, at, replica),
    ).fetchone()
    return row[0] if row else None
