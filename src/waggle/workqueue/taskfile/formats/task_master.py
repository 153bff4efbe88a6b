"""Reads Task Master's tasks.json, with tags (`{"master": {"tasks": []}}`) or without."""

from __future__ import annotations

from collections.abc import Collection

from waggle.base.utils.text import format_count, format_truncated_list
from waggle.workqueue.taskfile.file_errors import TaskFileTagError
from waggle.workqueue.taskfile.formats.json_values import Record, get_names, get_records, get_text
from waggle.workqueue.taskfile.formats.model import (
    ParsedTaskList,
    SourceTask,
    UnimportedPart,
    join_sections,
)
from waggle.workqueue.taskfile.formats.vocabulary import parse_priority, parse_status
from waggle.workqueue.taskfile.limits import TASKS_MAX, check_limit

DEFAULT_TAG = "master"


def read_task_master(document: Record, tag: str | None) -> ParsedTaskList | None:
    """Return the tasks of `tag`, or of the default tag; None if this is another format."""
    tags = _find_tags(document)
    if not tags:
        return None
    used = [name for name, tasks in tags.items() if tasks]
    tag = tag or (used[0] if len(used) == 1 else DEFAULT_TAG)
    if tag not in tags:
        raise TaskFileTagError(
            "not_found",
            f"has no Task Master tag {tag!r}. Its tags are {format_truncated_list(tags, 20)}",
            "Choose the tag to import with --tag NAME.",
        )
    records = get_records(tags[tag], "`tasks`")
    subtasks = [get_records(record.get("subtasks"), "`subtasks`") for record in records]
    check_limit(len(records) + sum(map(len, subtasks)), TASKS_MAX, "tasks")
    result = ParsedTaskList(format="task-master", tasks=[], scope=tag)
    for record, children in zip(records, subtasks, strict=True):
        parent = _read_task(record)
        siblings = {get_text(child, "id") for child in children}
        result.tasks += [parent, *(_read_subtask(child, parent, siblings) for child in children)]
    result.skipped = [
        UnimportedPart(
            0,
            f"tag {name} ({format_count(len(tags[name]), 'task')})",
            "waggle imports one Task Master tag at a time. To import another, run the command "
            "again with --tag NAME.",
        )
        for name in used
        if name != tag
    ]
    return result


def _find_tags(document: Record) -> dict[str, list[object]]:
    return {
        name: value["tasks"]
        for name, value in {DEFAULT_TAG: document, **document}.items()
        if isinstance(value, dict) and isinstance(value.get("tasks"), list)
    }


def omit_other_tags(document: Record, tag: str) -> Record:
    """Return `document` without the tags besides `tag`, which are reported as skipped."""
    others = _find_tags(document).keys() - {tag}
    if DEFAULT_TAG in others:  # its tasks may be at the top level
        others.add("tasks")
    return {name: value for name, value in document.items() if name not in others}


def _read_task(record: Record) -> SourceTask:
    status = get_text(record, "status")
    return SourceTask(
        id=get_text(record, "id"),
        title=get_text(record, "title"),
        details=join_sections(
            ("", get_text(record, "description")),
            ("Details", get_text(record, "details")),
            ("Acceptance criteria", get_text(record, "acceptanceCriteria")),
            ("Test strategy", get_text(record, "testStrategy")),
        ),
        status=parse_status(status),
        status_text=status,
        priority=parse_priority(get_text(record, "priority")),
        depends=get_names(record, "dependencies", "id"),
    )


def _read_subtask(record: Record, parent: SourceTask, siblings: Collection[str]) -> SourceTask:
    """Read a subtask. A plain number in its dependencies means a sibling, if there is one."""
    task = _read_task(record)

    def qualify_id(name: str) -> str:
        return f"{parent.id}.{name}" if name and name in siblings and "." not in name else name

    task.depends = tuple(
        name if name == task.id else qualify_id(name)
        for name in task.depends
        if name != parent.id or name in siblings
    )
    task.id, task.parent = qualify_id(task.id), parent.id
    task.priority = task.priority or parent.priority
    is_parent_closed = parent.status in {"done", "cancelled", "deferred", "unknown"}
    if is_parent_closed and task.status not in {"done", "cancelled"}:
        task.status, task.status_text = parent.status, parent.status_text
    return task
