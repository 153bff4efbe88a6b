"""Finds the line of a task file that a task was imported from, by the key of its entry."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from waggle.core.log.space import LocalSpace
from waggle.core.state import tasks
from waggle.core.state.task_entries import TaskAdd

RECENT_ENTRIES_MAX = 10_000
"""The number of each device's latest entries that are searched for imported tasks."""
_IMPORT_KEY = re.compile(r"page .* add ")
"""The start of an imported task's key, which names the task file and then the line."""


def read_import_keys(space: LocalSpace, devices: Iterable[str]) -> dict[str, str]:
    """Return the import key of each task that `devices` imported, keyed by task id."""
    return {
        link.id: key
        for device in devices
        for link in space.get_accepted_entries().read_latest(device, RECENT_ENTRIES_MAX)
        if (key := link.envelope.key)
        and _IMPORT_KEY.match(key)
        and link.envelope.kind == TaskAdd.KIND
    }


def find_replacement_tasks(space: LocalSpace, removed: Collection[str]) -> dict[str, str]:
    """Map each removed task to the remaining task that was imported from the same line."""
    if not removed:
        return {}
    by_line, import_keys = dict[str, str](), read_import_keys(space, space.updater.get_log_ends())
    for task in tasks.list_visible_tasks(space.refresh_view()):
        if task.id in import_keys:
            by_line[import_keys[task.id]] = task.id
    return {
        task: by_line[import_keys[task]] for task in removed if import_keys.get(task) in by_line
    }
