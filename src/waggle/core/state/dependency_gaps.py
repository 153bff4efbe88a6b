"""The dependencies that an import named but could not give to its task.

A gap belongs to the write that set the task's dependencies, so the next write ends it. Agents
ignore gaps. An effect does not start while it has one; see workqueue/effects/dependency_holds.py.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable

from msgspec import Struct

from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.core.log.format.entry import Entry
from waggle.core.log.view.view import encode_json_array
from waggle.core.state.task_entries import DEPENDS_MAX, TaskAdd, TaskEdit

SCHEMA = """
CREATE TABLE task_gap(write TEXT, kind TEXT, name TEXT, PRIMARY KEY(write, kind, name))
  WITHOUT ROWID;
"""
DIGEST = "SELECT * FROM task_gap ORDER BY write, kind, name"


class DependencyGaps(Struct, frozen=True):
    """What is missing from a task's dependencies, as `TaskEdit` defines it."""

    unknown: tuple[str, ...] = ()
    lost: tuple[str, ...] = ()


def fit_names(names: Iterable[str]) -> tuple[str, ...]:
    """Return `names` in order and within the limits of an entry."""
    fitted = sorted({name[:NAME_CHARS_MAX] for name in names})
    if len(fitted) > DEPENDS_MAX:
        fitted[DEPENDS_MAX - 1 :] = ["(others)"]  # No task has this name, so a person decides.
    return tuple(fitted)


def fold_gaps(db: sqlite3.Connection, entries: Iterable[tuple[Entry, TaskAdd | TaskEdit]]) -> None:
    """Store the gaps that `entries` record."""
    rows: list[tuple[str, str, str]] = []
    for entry, body in entries:
        rows += [(entry.id, "unknown", name) for name in body.unknown_depends]
        if isinstance(body, TaskEdit):
            rows += [(entry.id, "lost", name) for name in body.lost_depends]
    db.executemany("INSERT OR IGNORE INTO task_gap VALUES(?,?,?)", rows)


def read_gaps(db: sqlite3.Connection, writes: Iterable[str]) -> DependencyGaps:
    """Return the gaps that any of `writes` has recorded."""
    rows = db.execute(
        "SELECT DISTINCT kind, name FROM task_gap"
        " WHERE write IN (SELECT value FROM json_each(?)) ORDER BY name",
        (encode_json_array(writes),),
    ).fetchall()
    return DependencyGaps(
        unknown=tuple(name for kind, name in rows if kind == "unknown"),
        lost=tuple(name for kind, name in rows if kind == "lost"),
    )
