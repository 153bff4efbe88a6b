"""Reads Beads' issues.jsonl, or the output of `bd list --json`."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.workqueue.taskfile.formats.json_values import Record, get_names, get_records, get_text
from waggle.workqueue.taskfile.formats.model import (
    ParsedTaskList,
    SourceTask,
    UnimportedPart,
    join_sections,
)
from waggle.workqueue.taskfile.formats.vocabulary import parse_priority, parse_status

_BLOCKING_LINKS = frozenset({"blocks", "blocked-by", "conditional-blocks", "waits-for", ""})
"""The link types that order work. Others, such as `related` and `discovered-from`, do not."""
_BOOKKEEPING_TYPES = frozenset({"message", "event", "agent", "role", "rig"})


def read_beads(records: Sequence[tuple[int, Record]]) -> ParsedTaskList | None:
    """Return the issues among (line number, record) pairs, or None if this is another format."""
    if not any({"id", "title"} <= record.keys() and _is_issue(record) for _, record in records):
        return None
    result = ParsedTaskList(format="beads", tasks=[], is_export=True)
    issues: dict[str, SourceTask] = {}
    for line, record in records:
        task = _read_issue(line, record)
        is_bookkeeping = (
            get_text(record, "_type") not in {"", "issue"}
            or get_text(record, "issue_type") in _BOOKKEEPING_TYPES
            or task.status_text.lower() == "pinned"
            or record.get("is_template")
        )
        if is_bookkeeping:
            result.skipped.append(
                UnimportedPart(
                    line,
                    task.title,
                    "Beads' own records, such as templates and pinned notes, are not work for an "
                    "agent.",
                )
            )
        else:  # A merge can leave several versions of an issue, of which the last one applies.
            issues[task.reference] = task
    result.tasks = list(issues.values())
    return result


def _is_issue(record: Record) -> bool:
    return "issue_type" in record or ("status" in record and "-" in get_text(record, "id"))


def _read_issue(line: int, record: Record) -> SourceTask:
    links = [
        (get_text(link, "type", "dependency_type").lower(), get_text(link, "depends_on_id", "id"))
        for link in get_records(record.get("dependencies"), "`dependencies`")
    ]
    status = get_text(record, "status")
    return SourceTask(
        line=line,
        id=get_text(record, "id"),
        title=get_text(record, "title"),
        details=join_sections(
            ("", get_text(record, "description")),
            ("Design", get_text(record, "design")),
            ("Acceptance criteria", get_text(record, "acceptance_criteria")),
            ("Notes", get_text(record, "notes")),
        ),
        status="cancelled" if status.lower() == "tombstone" else parse_status(status),
        status_text=status,
        priority=parse_priority(f"p{get_text(record, 'priority').lstrip('pP')}"),
        kind=get_text(record, "issue_type"),
        labels=get_names(record, "labels"),
        depends=tuple(other for kind, other in links if kind in _BLOCKING_LINKS),
        parent=next((other for kind, other in links if kind == "parent-child"), ""),
    )
