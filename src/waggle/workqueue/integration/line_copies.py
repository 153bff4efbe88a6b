"""Compares the tasks that several devices added for one line of a task file before they synced."""

from __future__ import annotations

import sqlite3

from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.state.dependency_gaps import DependencyGaps
from waggle.core.state.effect_tasks import list_all_dependencies
from waggle.core.state.task_lists import list_assigned_tasks
from waggle.core.state.tasks import Task, list_tasks_by_id, read_dependency_gaps
from waggle.workqueue.records.task_sets import filter_set_members
from waggle.workqueue.taskfile.import_keys import read_import_keys


def list_other_copies(space: LocalSpace, task: Task) -> list[Task]:
    """Return the tasks that other devices imported from the line of `task`, for its assignee.

    The key of an import names a line by its number, and `title_key` by its title. Either may
    differ between two versions of a file. Both count the line's earlier tasks, so a device that
    has seen a task never adds another with the same key.
    """
    if not task.body.line_key or filter_set_members(space.read_snapshot(), [task.id]):
        return []  # surplus_sets.py decides between the copies of a set
    db = space.refresh_view()
    own_device = get_writer_replica(task.by)
    other_devices = space.read_snapshot().deciders - {own_device}
    imported = [
        other
        for other in list_assigned_tasks(db, [task.body.assignee])
        if other.body.line_key
        and other.state != "dropped"
        and get_writer_replica(other.by) in other_devices
    ]
    if not imported:
        return []
    import_keys = read_import_keys(space, other_devices | {own_device})
    copies = []
    for other in imported:
        has_same_number = task.id in import_keys and import_keys[task.id] == import_keys.get(
            other.id
        )
        has_same_title = bool(task.body.title_key) and task.body.title_key == other.body.title_key
        if has_same_number or has_same_title:
            copies.append(other)
    return copies


def has_same_prerequisites(db: sqlite3.Connection, first: Task, second: Task) -> bool:
    """Return whether two copies of a line wait for the same work, directly and indirectly."""
    return _read_prerequisites(db, first) == _read_prerequisites(db, second)


def _read_prerequisites(db: sqlite3.Connection, task: Task) -> tuple[list[str], DependencyGaps]:
    # Each copy depends on its own device's tasks, so their ids never agree.
    needed = list_tasks_by_id(db, list_all_dependencies(db, [task]))
    return sorted(other.body.title for other in needed), read_dependency_gaps(db, task.id)
