"""A person's removal or drop of a task, which stands even if an unseen edit keeps the task."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection

import msgspec

from waggle.base.utils.ids import WORKER_NAME_PREFIX, get_writer_name
from waggle.core.log.view.decision_log import list_recorded
from waggle.core.log.view.last_word import Decisions
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import fields, task_lists
from waggle.core.state.task_entries import FIELDS
from waggle.core.state.tasks import find_task, read_task_fields


def list_kept_tasks(db: sqlite3.Connection, among: Collection[str] | None = None) -> set[str]:
    """Return the tasks that an edit may have kept in spite of a removal or a drop."""
    kept = task_lists.list_tasks(db, -1, conflicts=True, ids=among)
    if removed := fields.list_ever_removed_tasks(db, among):
        kept += task_lists.list_tasks(db, -1, ids=removed)
    return {task.id for task in kept if task.state != "dropped"}


def list_withdrawn_tasks(db: sqlite3.Connection) -> set[str]:
    """Return the tasks that are dropped, or were ever removed."""
    return task_lists.list_dropped_task_ids(db) | fields.list_ever_removed_tasks(db, None)


def is_removed(view: ViewSnapshot, task: str) -> bool:
    """Return whether `task` has a removal in force, even if an unseen edit keeps it visible."""
    if not fields.list_removals(view.db, task):
        return False
    is_visible = find_task(view.db, task).visible
    return not is_visible or bool(read_removal_decisions(view, task).list_standing())


def read_removal_decisions(view: ViewSnapshot, task: str) -> Decisions:
    """Return people's removals of `task` and its current drops, with the edits that restore it."""
    db = view.db
    registers = read_task_fields(db, task)
    states = registers["state"].heads
    drops = [head.id for head in states if _get_state(head) == "dropped"]
    removals = []
    surviving = fields.find_edits_surviving_removal(db, task, registers)
    # For an older version, every edit that a removal does not name restores the task.
    edits = list_recorded(db, (edit.id for edit in surviving or ()))
    if not any(edit.saw is None and _is_person(view, edit.writer) for edit in edits):
        removals = fields.list_removals(db, task)
    noes = [no for no in list_recorded(db, [*drops, *removals]) if _is_person(view, no.writer)]
    if not noes:
        return Decisions()
    # Only a new state ends a drop, and that leaves no drop among the current states.
    if any(no.id in drops for no in noes):
        return Decisions(noes)
    return Decisions(noes, list_recorded(db, _list_restoring_edits(view, task)))


def _list_restoring_edits(view: ViewSnapshot, task: str) -> set[str]:
    edits = set()
    for field in FIELDS:
        for write in fields.list_field_history(view.db, task, field):
            # Landing and counting answers record that a task is done under other names too.
            is_progress = field == "state" and _get_state(write) == "done"
            if _is_person(view, write.by) and write.mark != "sandbox" and not is_progress:
                edits.add(write.id)
    return edits


def _get_state(write: fields.FieldWrite) -> str:
    state, _ = msgspec.json.decode(write.value)
    return str(state)


def _is_person(view: ViewSnapshot, writer: str) -> bool:
    return view.may_decide(writer) and not get_writer_name(writer).startswith(WORKER_NAME_PREFIX)
