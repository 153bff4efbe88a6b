"""Selects the task that a command works on when the caller names none."""

from __future__ import annotations

import sqlite3
from functools import partial

from waggle.agents.records.runs import find_task_writer_was_racing_on
from waggle.base.errors import WaggleError
from waggle.core.log.view.trust import get_trusted_replicas
from waggle.core.state.tasks import Task, find_default_task, find_task
from waggle.core.votes.candidates import exist_for_task


def select_default_task(db: sqlite3.Connection, replica: str, *, with_candidates: bool) -> Task:
    """Return the newest task; raise `not_found` if there is none.

    The task is taken from `replica` and the devices that it trusts, if they have any.
    `with_candidates` prefers the newest task that has candidates. A task that an agent added during
    a race resolves to the race's task.
    """
    trusted, task = get_trusted_replicas(db, replica), None
    if with_candidates:
        task = find_default_task(db, trusted, partial(exist_for_task, db))
    task = task or find_default_task(db, trusted)
    if task is None:
        raise WaggleError(
            "not_found", "there are no tasks yet", "Add one with `waggle task add TITLE`."
        )
    race = find_task_writer_was_racing_on(db, task.by, task.at)
    return find_task(db, race) if race else task
