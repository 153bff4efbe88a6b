"""Find and remove the tasks that several devices added for one line of a file, or for one slot."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Sequence

from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import format_count
from waggle.core.ledger.requests import list_offered_names
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import tasks
from waggle.core.state.effects import list_reports
from waggle.core.state.task_lists import list_dependents, list_tasks_with_shared_title
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates
from waggle.workqueue.integration.line_copies import has_same_prerequisites
from waggle.workqueue.integration.surplus_sets import (
    build_removal,
    find_surplus_sets,
    withdraw_surplus_sets,
)
from waggle.workqueue.records.task_sets import filter_set_members
from waggle.workqueue.taskfile.import_keys import read_import_keys


def find_duplicate_tasks(space: LocalSpace, *, for_removal: bool = False) -> dict[str, str]:
    """Map each task that gives way to another device's to the device that added it."""
    duplicates = _find_repeated_lines(space, for_removal=for_removal)
    for surplus in find_surplus_sets(space.read_snapshot()).values():
        duplicates.update(dict.fromkeys(surplus.tasks, surplus.task_set.replica))
    return duplicates


def _find_repeated_lines(space: LocalSpace, *, for_removal: bool) -> dict[str, str]:
    """Map each open task whose line another device imported earlier to the device that added it.

    A task is not a duplicate if its content differs, it has a candidate, or other tasks depend on
    it. Untrusted devices are ignored. The earliest task is never a duplicate, so every line keeps
    one.

    Nor is an effect a duplicate if it waits for other work. This device may not know that an
    assignee is an effect, so `for_removal` treats every assignee as one.
    """
    view = space.read_snapshot()
    if len(view.trusted) < 2:
        return {}
    if len({*map(get_writer_replica, tasks.list_task_authors(view.db))} & view.trusted) < 2:
        return {}  # as in a fleet of invited workers, which add no tasks
    trusted_tasks = [
        item
        for item in list_tasks_with_shared_title(view.db)
        if view.trusts(_get_author_device(item))
    ]
    # A routine repeats its titles in every period, and its sets are compared as a whole.
    in_sets = filter_set_members(view, [item.id for item in trusted_tasks])
    imported = (item for item in trusted_tasks if item.id not in in_sets)
    similar = _filter_shared_across_devices(imported, lambda item: item.body.title)
    contents = {item.id: _serialize_task_content(view.db, item) for item in similar}
    similar = _filter_shared_across_devices(similar, lambda item: contents[item.id])
    import_keys = read_import_keys(space, set(map(_get_author_device, similar)))
    effects = {item.body.assignee for item in similar if item.body.assignee}
    if effects and not for_removal:
        effects &= {
            *list_offered_names(space),
            *(item.body.offer for item in list_reports(view.db)),
        }
    originals: dict[tuple[str, str], Task] = {}
    duplicates: dict[str, str] = {}
    for item in sorted(similar, key=lambda item: (item.at, item.id)):
        original = originals.setdefault(
            (import_keys.get(item.id, item.id), contents[item.id]), item
        )
        is_untouched = item.state == "open" and not candidates.exist_for_task(view.db, item.id)
        if _get_author_device(original) == _get_author_device(item) or not is_untouched:
            continue
        if item.body.assignee not in effects or has_same_prerequisites(view.db, original, item):
            duplicates[item.id] = _get_author_device(item)
    dependents = {item: _list_wanted_dependents(view.db, item) for item in duplicates}
    depended_on = {""}
    while depended_on:
        depended_on = {item for item in duplicates if not duplicates.keys() >= dependents[item]}
        duplicates = {item: duplicates[item] for item in duplicates if item not in depended_on}
    return duplicates


def _list_wanted_dependents(db: sqlite3.Connection, task: str) -> set[str]:
    """Return the tasks that depend on `task`, except those that were removed."""
    dependents = tasks.list_tasks_by_id(db, list_dependents(db, task))
    return {other.id for other in dependents if other.visible}


def _get_author_device(task: Task) -> str:
    return get_writer_replica(task.by)


def _filter_shared_across_devices(
    all_tasks: Iterable[Task], key: Callable[[Task], str]
) -> list[Task]:
    """Return the tasks whose key occurs on several devices, if one such task is still open."""
    return [
        task
        for group in group_by(all_tasks, key).values()
        if len(set(map(_get_author_device, group))) > 1
        and any(task.state == "open" for task in group)
        for task in group
    ]


def _serialize_task_content(db: sqlite3.Connection, task: Task) -> str:
    """Return a task's fields as text, except for its state and its dependencies."""
    fields = tasks.read_task_fields(db, task.id)
    values = (fields[name].latest_head.value for name in fields if name not in {"state", "depends"})
    body = task.body
    terms = (body.wants_answer, body.attempts, body.lead, body.check, body.schema, body.step)
    count_terms = (body.margin, body.wants_reasoning, body.vote_on)
    return "\n".join((*values, *map(str, terms), *map(str, count_terms)))


def remove_duplicate_tasks(space: LocalSpace, by: Agent) -> list[str]:
    """Remove the duplicates that this device added, and return their ids."""
    withdrawn = withdraw_surplus_sets(space, by)
    duplicates = _find_repeated_lines(space, for_removal=True)
    own = [task for task, device in duplicates.items() if device == space.replica]
    view = space.read_snapshot()
    space.append_all([Draft(body=build_removal(view, task)) for task in own], by)
    return [*withdrawn, *own]


def describe_removed_duplicates(removed: Sequence[str]) -> str:
    """Return a message about the removed duplicates."""
    tasks = format_count(len(removed), "duplicate task")
    return (
        f"waggle removed {tasks}, because the same work had been added twice, for example by two "
        "devices that had not synced yet. One copy of the work remains, so you do not need to do "
        "anything."
    )
