"""What the log says about tasks that are effects: who ordered them, and what they wait for.

Only a device that offers an effect knows that an assignee names one. It therefore claims such a
task, and reports on it for all other devices. workqueue/effects runs the effects.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Callable, Iterable, Sequence

from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import get_writer_name
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.effects import (
    FINAL_STATES,
    RecordedReport,
    RecordedRequest,
    iter_requests_for_key,
    list_reports,
)
from waggle.core.state.fields import FieldWrite
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.task_lists import list_open_assigned_tasks
from waggle.core.state.tasks import Task, build_state_edit, list_tasks_by_id, read_task_fields

TASK_PREFIX = "task:"
"""Starts the name and the key in a task's request, so that older coordinators skip it."""
_AGENT_PREFIX = "effect:"


def build_key_prefix(offer: str) -> str:
    """Return what the ledger keys of all tasks of the effect `offer` start with."""
    return f"{TASK_PREFIX}{offer}/"


def build_effect_key(task: Task) -> str:
    """Return the ledger key of `task`, which all tasks from the same imported line share."""
    return build_key_prefix(task.body.assignee) + (task.body.line_key or task.id)[:16]


def is_task_key(key: str) -> bool:
    """Return whether `key` has the form that is reserved for tasks."""
    return re.fullmatch(TASK_PREFIX + ".+/[0-9a-f]{16}", key) is not None


def build_agent_name(offer: str) -> str:
    """Return the name under which a device claims and runs the tasks of the effect `offer`."""
    return f"{_AGENT_PREFIX}{offer}"[:NAME_CHARS_MAX]


def is_effect_writer(writer: str) -> bool:
    """Return whether `writer` stands for an offered effect, and not for an agent at work."""
    return get_writer_name(writer).startswith(_AGENT_PREFIX)


def is_ordered(db: sqlite3.Connection, task: Task) -> bool:
    """Return whether the write that set the assignee of `task` allows it to name an effect."""
    write = read_task_fields(db, task.id)["assignee"].latest_head
    if write.id == task.id:
        return task.body.orders_effect
    return write.mark == "order"


def is_foreign_write(write: FieldWrite, task: Task, allows: Callable[[str], bool]) -> bool:
    """Return whether `write` is an agent's edit of `task`, or `allows` refuses its author."""
    if not allows(write.by) or write.mark == "sandbox":
        return True
    # Older versions do not mark an agent's edits, but let it edit only the tasks that it added.
    return task.body.parent is not None and write.by == task.by and write.id != task.id


def list_all_dependencies(db: sqlite3.Connection, tasks: Iterable[Task]) -> list[str]:
    """Return the direct and indirect dependencies of `tasks`, nearest first, even unknown ones."""
    found: dict[str, None] = {}
    level = list(tasks)
    while level:
        needed = dict.fromkeys(other for task in level for other in task.body.depends)
        level = list_tasks_by_id(db, [other for other in needed if other not in found])
        found.update(needed)
    return list(found)


def list_task_requests(view: ViewSnapshot, key: str) -> list[RecordedRequest]:
    """Return the requests that offering devices have made for `key`, even expired ones."""
    requests = iter_requests_for_key(view.db, key)
    return [item for item in requests if is_effect_writer(item.by) and view.may_decide(item.by)]


def list_current_reports(view: ViewSnapshot) -> list[RecordedReport]:
    """Return each device's last report on each open effect task, oldest first."""
    return _filter_current(_list_reports_on_open_tasks(view))


def read_standing_reports(view: ViewSnapshot) -> dict[str, RecordedReport]:
    """Return the report that says how each open effect task stands, by task."""
    reports = _list_reports_on_open_tasks(view)
    by_task = group_by(reports, lambda report: report.body.task)
    latest = {report.body.task: report for report in _filter_current(reports)}
    return {task: find_standing_failure(by_task[task]) or last for task, last in latest.items()}


def find_standing_failure(reports: Sequence[RecordedReport]) -> RecordedReport | None:
    """Return the last of one task's `reports` that has it failed or in doubt, unless that is over.

    A device that waits or withdraws has not tried the effect, so it only takes back its own report.
    """
    taken_back = set()
    for report in reversed(reports):
        state = report.body.state
        # A person who resolves a doubt also reports `waiting`, which holds for every device.
        if state == "withdrawn" or (state == "waiting" and is_effect_writer(report.by)):
            taken_back.add(report.replica)
        elif state not in {"failed", "in doubt"}:
            return None
        elif report.replica not in taken_back:
            return report
    return None


def _list_reports_on_open_tasks(view: ViewSnapshot) -> list[RecordedReport]:
    assignees = {task.id: task.body.assignee for task in list_open_assigned_tasks(view.db)}
    if not assignees:
        return []
    return [
        report
        for report in list_reports(view.db, assignees)
        if view.may_decide(report.replica) and report.body.offer == assignees[report.body.task]
    ]


def _filter_current(reports: Iterable[RecordedReport]) -> list[RecordedReport]:
    latest = {(report.body.task, report.replica): report for report in reports}
    current = (report for report in latest.values() if report.body.state not in FINAL_STATES)
    return sorted(current, key=lambda report: report.at)


def build_completion(db: sqlite3.Connection, task: str) -> TaskEdit:
    """Return the edit that completes `task`, whose effect has happened."""
    return build_state_edit(db, task, "done")
