"""Selects the task that a command works on when the caller names none."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from functools import partial

from waggle.base.errors import WaggleError
from waggle.core.log.view.registry import ExtensionPoint
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.tasks import Task, find_default_task, find_task
from waggle.core.votes.candidates import exist_for_task, list_newest

FIND_TASK_IN_PROGRESS = ExtensionPoint[Callable[[sqlite3.Connection, str, int], str | None]](
    "task_in_progress"
)
"""Returns the task on which an agent, as `replica/agent`, was running at a timestamp."""


def select_default_task(view: ViewSnapshot, *, with_candidates: bool) -> Task:
    """Return the newest task; raise `not_found` if there is none.

    The task is taken from the trusted devices, if they have any. `with_candidates` prefers the
    newest task that has candidates. A task that an agent added during a race resolves to the race's
    task.
    """
    task = None
    if with_candidates and list_newest(view.db, 1):  # otherwise it would read a whole backlog
        task = find_default_task(view, partial(exist_for_task, view.db))
    task = task or find_default_task(view)
    if task is None:
        raise WaggleError(
            "not_found", "there are no tasks yet", "Add one with `waggle task add TITLE`."
        )
    for find_task_in_progress in view.load_extensions(FIND_TASK_IN_PROGRESS):
        if parent := find_task_in_progress(view.db, task.by, task.at):
            return find_task(view.db, parent)
    return task
