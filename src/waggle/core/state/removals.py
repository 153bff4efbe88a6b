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
from waggle.core.state.effect_tasks import is_effect_writer
from waggle.core.state.task_entries import FIELDS
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id, read_task_fields


def list_kept_tasks(db: sqlite3.Connection, among: Collection[str] | None = None) -> set[str]:
    """Return the tasks that an edit may have kept in spite of a removal or a drop."""
    suspects = task_lists.list_conflicted_task_ids(db, among)
    suspects |= fields.list_ever_removed_tasks(db, among)
    if not suspects:
        return set()
    tasks = list_tasks_by_id(db, suspects)
    return {task.id for task in tasks if task.visible and task.state != "dropped"}


def list_withdrawn_tasks(db: sqlite3.Connection) -> set[str]:
    """Return the tasks that may have a standing drop or removal, even if an edit has kept them."""
    dropped = task_lists.list_dropped_task_ids(db)
    return dropped | fields.list_ever_removed_tasks(db, None) | list_kept_tasks(db)


def is_kept_against_no(view: ViewSnapshot, task: Task) -> bool:
    """Return whether only an edit that did not know of its drop or removal has kept `task`."""
    if not task.visible or task.state == "dropped":
        return False
    if not (task.conflicts or fields.list_removals(view.db, task.id)):
        return False
    return bool(read_removal_decisions(view, task.id).list_standing())


def was_knowingly_restored(view: ViewSnapshot, task: str) -> bool:
    """Return whether people who knew of each removal of `task` have edited it."""
    decisions = read_removal_decisions(view, task)
    return bool(decisions.noes) and not decisions.list_standing()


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
    restoring = _list_restoring_edits(view, task)
    decisions = Decisions(noes, list_recorded(db, restoring))
    if not any(no.id in drops for no in noes):
        return decisions
    # Any edit ends a removal, but only another state ends a drop.
    noes = [no for no in noes if no.id in drops or no in decisions.list_standing()]
    other_states = [head.id for head in states if head.id in restoring]
    return Decisions(noes, list_recorded(db, other_states))


def _list_restoring_edits(view: ViewSnapshot, task: str) -> set[str]:
    edits = set()
    for field in FIELDS:
        for write in fields.list_field_history(view.db, task, field):
            is_by_person = _is_person(view, write.by) and write.mark != "sandbox"
            if is_by_person and (field != "state" or _is_wanted_state(write)):
                edits.add(write.id)
    return edits


def _is_wanted_state(write: fields.FieldWrite) -> bool:
    # Landing and counting answers record a task's result under other names than a worker's.
    state, result = msgspec.json.decode(write.value)
    return state != "dropped" and result is None


def _get_state(write: fields.FieldWrite) -> str:
    state, _ = msgspec.json.decode(write.value)
    return str(state)


def _is_person(view: ViewSnapshot, writer: str) -> bool:
    is_worker = get_writer_name(writer).startswith(WORKER_NAME_PREFIX)
    return view.may_decide(writer) and not is_worker and not is_effect_writer(writer)
