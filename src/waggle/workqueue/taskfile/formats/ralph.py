"""Reads Ralph's prd.json. Its stories run in order of priority, unless they list dependencies."""

from __future__ import annotations

import math

from waggle.workqueue.taskfile.formats.json_values import Record, get_names, get_records, get_text
from waggle.workqueue.taskfile.formats.model import (
    ParsedTaskList,
    SourceTask,
    Status,
    join_sections,
)
from waggle.workqueue.taskfile.formats.sequence import StepSequence
from waggle.workqueue.taskfile.formats.vocabulary import parse_priority, parse_status

_PASSES: dict[str, Status] = {"true": "done", "false": "open"}
_DEPENDENCY_FIELDS = ("dependsOn", "depends_on", "dependencies", "blockedBy")


def read_ralph(document: object) -> ParsedTaskList | None:
    """Return the stories, or None if this is another format."""
    fields = document if isinstance(document, dict) else {"stories": document}
    stories = next(
        (value for name, value in fields.items() if name == "userStories" or _is_story_list(value)),
        None,
    )
    if stories is None:
        return None
    records = sorted(get_records(stories, "`userStories`"), key=_get_rank)
    tasks = [_read_story(record, position) for position, record in enumerate(records, 1)]
    if not any(task.depends for task in tasks):
        sequence = StepSequence()
        for task in tasks:
            sequence.add_step(task)
    # Ralph reuses the file and its ids for each feature.
    return ParsedTaskList(format="ralph", tasks=tasks, scope=get_text(fields, "branchName"))


def _is_story_list(value: object) -> bool:
    first = value[0] if isinstance(value, list) and value else None
    return isinstance(first, dict) and "passes" in first


def _get_rank(record: Record) -> float:
    priority = get_text(record, "priority")
    return float(priority) if priority.replace(".", "", 1).isdecimal() else math.inf


def _read_story(record: Record, position: int) -> SourceTask:
    status = get_text(record, "passes", "status")
    if parse_status(stated := get_text(record, "status")) in {"cancelled", "deferred"}:
        status = stated  # `passes: false` does not say that the story is still wanted.
    title, description = get_text(record, "title"), get_text(record, "description")
    return SourceTask(
        id=get_text(record, "id") or f"story {position}",
        title=title or description,
        details=join_sections(
            ("", description if title else ""),
            ("Acceptance criteria", get_text(record, "acceptanceCriteria", "acceptance_criteria")),
            ("Steps", get_text(record, "steps")),
            ("Notes", get_text(record, "notes")),
        ),
        status=_PASSES.get(status.lower()) or parse_status(status),
        status_text=status,
        priority=parse_priority(get_text(record, "priority")),
        depends=tuple(name for key in _DEPENDENCY_FIELDS for name in get_names(record, key, "id")),
    )
