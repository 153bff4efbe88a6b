"""When the other attempts at a task ran, which decides the facts that an agent cannot see."""

from __future__ import annotations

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
