"""Recovers from the logs what earlier imports of a file said about each task.

The file itself is never changed, so its link to the tasks is in the idempotency keys of the entries
that imports write, which every device receives:

    page SOURCE add ITEM NUMBER          the task was added for this item
    page SOURCE set ITEM STATE PREVIOUS  the item changed, or was matched with an existing task
    page SOURCE retire ITEM PREVIOUS     the item is no longer in the file
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from typing import Any

import msgspec
from msgspec import UNSET, Struct, field, structs

from waggle.base.utils.parsing import decode_json
from waggle.base.utils.text import ELLIPSIS
from waggle.core.log.format.chain import Link
from waggle.core.log.space import LocalSpace
from waggle.core.state import tasks
from waggle.core.state.task_entries import State, TaskAdd, TaskEdit
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates

_KEY = re.compile(r"page (\S+) +(add|set|retire|state|tell) (\S+)(?: (open|done|dropped))?")
"""Also matches the keys that earlier versions wrote for hand-written lists."""


class TaskValues(Struct, frozen=True, kw_only=True):
    """The fields of a task that an import sets."""

    title: str
    prompt: str
    priority: int
    labels: tuple[str, ...]
    depends: tuple[str, ...]
    unknown_depends: tuple[str, ...]
    assignee: str
    state: State = "open"


class ImportedTask(Struct, kw_only=True):
    """A task that an earlier import created or matched."""

    task: Task
    values: TaskValues
    """What the file said last. Only fields that differ from this were edited in the file."""
    last_entry: str
    item: str = ""
    """The digest of the item's id, or of its title if it has no id."""
    is_retired: bool = False
    """Whether its item has left the file."""
    has_candidates: bool = False
    depends_device: str = ""
    """The device whose import last set its dependencies, if that is known."""
    added_body: TaskAdd | None = None
    """The task as it was added, if `task edit` has changed its terms since."""


class ImportHistory(Struct, frozen=True, kw_only=True):
    """The earlier imports into a space."""

    sources: dict[str, list[ImportedTask]] = field(default_factory=dict)
    """The tasks of each source, oldest first."""
    additions: Counter[tuple[str, str]] = field(default_factory=Counter)
    """How many tasks were added for each source and item."""
    title_keys: set[str] = field(default_factory=set)
    """The `title_key` of every task that was imported."""


def read_body_values(body: TaskAdd) -> TaskValues:
    """Return the values of a task that has just been added with `body`."""
    return TaskValues(
        title=body.title,
        prompt=body.prompt,
        priority=body.priority,
        labels=tuple(sorted(body.labels)),
        depends=tuple(sorted(body.depends)),
        unknown_depends=body.unknown_depends,
        assignee=body.assignee,
    )


def list_whole_titles(space: LocalSpace, records: Iterable[ImportedTask] = ()) -> set[str]:
    """Return the titles of all tasks, and those that `records` were imported with, unshortened."""
    values = [
        read_body_values(task.body) for task in tasks.list_visible_tasks(space.refresh_view())
    ]
    values += [record.values for record in records]
    whole = {item.prompt.partition("\n")[0] for item in values if item.title.endswith(ELLIPSIS)}
    return whole | {item.title for item in values}


def read_import_history(space: LocalSpace) -> ImportHistory:
    """Read the entries that imports wrote on any device."""
    accepted = space.get_accepted_entries()
    keyed = [
        (link, match, device)
        for device in space.updater.get_log_ends()
        for link in accepted.iter_links(device)
        if link.envelope.key and (match := _KEY.match(link.envelope.key))
    ]
    keyed.sort(key=lambda found: (found[0].envelope.at, found[0].id))
    history = ImportHistory()
    latest: dict[str, ImportedTask] = {}
    bindings: dict[str, dict[str, tuple[str, bool]]] = {}
    copies: dict[str, list[Task]] = {}
    for link, match, device in keyed:
        source, action, item, state = match.groups()
        record = _apply_entry(space, latest, link, state, device)
        if record is None or action in {"state", "tell"}:
            continue
        bindings.setdefault(source, {})[record.task.id] = item, action == "retire"
        if action == "add":
            history.title_keys.add(record.task.body.title_key)
            history.additions[source, item] += match.string not in copies
            copies.setdefault(match.string, []).append(record.task)
    # Devices that import a file before they sync each add its tasks. The first copy stands for all.
    duplicates = {task.id for same in copies.values() for task in sorted(same, key=_is_removed)[1:]}
    for source, items in bindings.items():
        history.sources[source] = [
            structs.replace(latest[task], item=item, is_retired=is_retired)
            for task, (item, is_retired) in items.items()
            if task not in duplicates
        ]
    return history


def _is_removed(task: Task) -> bool:
    return not task.visible


def _apply_entry(
    space: LocalSpace, latest: dict[str, ImportedTask], link: Link, state: str | None, device: str
) -> ImportedTask | None:
    """Update and return the record of the task that an entry is about, if there is one."""
    try:
        if link.envelope.kind == TaskAdd.KIND:
            task_id, body, edit = link.id, decode_json(link.line, TaskAdd), None
        else:  # A removal has a subset of an edit's fields.
            edit = decode_json(link.line, TaskEdit)
            task_id, body = edit.task, None
    except msgspec.DecodeError:  # The folds skip an invalid entry too.
        return None
    if task_id not in latest:
        for task in tasks.list_tasks_by_id(space.view.db, [task_id]):
            values = read_body_values(body or task.body)
            latest[task_id] = ImportedTask(
                task=task,
                values=values,
                last_entry=link.id,
                has_candidates=candidates.exist_for_task(space.view.db, task_id),
                depends_device=device if body else "",
            )
            if task.terms_by:
                latest[task_id].added_body = tasks.read_added_body(space.view.db, task_id)
    record = latest.get(task_id)
    if record is not None and edit is not None:
        changes: dict[str, Any] = {
            name: value
            for name in TaskValues.__struct_fields__
            if (value := getattr(edit, name)) is not UNSET
        }
        if edit.depends is UNSET:
            del changes["unknown_depends"]  # It is only written together with `depends`.
        else:
            record.depends_device = device
        changes |= {"state": state} if state else {}
        record.values, record.last_entry = structs.replace(record.values, **changes), link.id
    return record
