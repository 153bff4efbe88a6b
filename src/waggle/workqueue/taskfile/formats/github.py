"""Reads the output of `gh issue list --json FIELDS`, or of `gh issue view --json FIELDS`."""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.workqueue.taskfile.formats.json_values import Record, get_names, get_text
from waggle.workqueue.taskfile.formats.model import (
    ParsedTaskList,
    SourceTask,
    UnimportedPart,
    join_sections,
)
from waggle.workqueue.taskfile.formats.vocabulary import parse_status

_ISSUE_URL = re.compile(r"https?://([^/]+/[^/]+/[^/]+)/issues/(\d+)")
_STATED_DEPENDENCIES = re.compile(
    r"(?<!not )(?<!longer )\b(?:depends on|blocked by)[*_: ]*"
    r"((?:#\d+(?:[, &]|and\b|\([^()#\n]{0,80}\))*)+|\n\s*+(?:[-*] (?:\[.\] )?#\d+.*\n?)+)",
    re.IGNORECASE,
)
_FIRST_ISSUE_OF_BULLET = re.compile(r"^[^#\n]*#(\d+)", re.MULTILINE)
_COMMENT = re.compile(r"<!--.*?(?:-->|\Z)", re.DOTALL)
_TASK_FIELDS = {"state": ("state", "closed"), "prompt": ("body",), "labels": ("labels",)}
"""The JSON fields from which each task field is read."""


def read_github(records: Sequence[Record]) -> ParsedTaskList | None:
    """Return the issues, or None if this is another format."""
    first = records[0]
    has_state = get_text(first, "state").lower() in {"open", "closed"}
    if "title" not in first or not (
        has_state or "number" in first or _match_url(first) or first.keys() == {"title", "body"}
    ):
        return None
    result = ParsedTaskList(format="github", tasks=[])
    repositories = {match[1].lower() for record in records if (match := _match_url(record))}
    for record in records:
        task = _read_issue(record, with_repository=len(repositories) > 1)
        if "pull_request" in record or "/pull/" in get_text(record, "url"):
            result.skipped.append(
                UnimportedPart(
                    0,
                    f"{task.id} {task.title}",
                    "Only issues become tasks, and pull requests do not.",
                )
            )
        else:
            result.tasks.append(task)
    absent = {name for name, keys in _TASK_FIELDS.items() if first.keys().isdisjoint(keys)}
    if first.keys().isdisjoint(("body", "blockedBy")):
        absent.add("depends")
    result.absent_fields = frozenset(absent)
    result.is_export = all(task.id for task in result.tasks)
    result.scope = repositories.pop() if len(repositories) == 1 else ""
    return result


def _match_url(record: Record) -> re.Match[str] | None:
    return _ISSUE_URL.fullmatch(get_text(record, "html_url", "url"))


def _list_stated_dependencies(body: str, repository: str) -> list[str]:
    """Return the issue numbers after `Depends on`, on its line or in a list below it."""
    text = _COMMENT.sub("", body).replace(f"https://{repository}/issues/", "#")
    return [
        number
        for clause in _STATED_DEPENDENCIES.findall(text)
        for number in re.findall(_FIRST_ISSUE_OF_BULLET if "\n" in clause else r"#(\d+)", clause)
    ]


def _read_issue(record: Record, *, with_repository: bool) -> SourceTask:
    url, body = _match_url(record), get_text(record, "body")
    prefix = f"{url[1]}#" if url and with_repository else "#"
    number = get_text(record, "number") or (url[2] if url else "")
    state = get_text(record, "state") or ("closed" if record.get("closed") is True else "")
    status = parse_status(state)
    is_abandoned = parse_status(get_text(record, "stateReason", "state_reason")) == "cancelled"
    stated = _list_stated_dependencies(body, url[1] if url else "")
    return SourceTask(
        id=number and prefix + number,
        title=get_text(record, "title"),
        details=join_sections(("", body), ("", url[0] if url else "")),
        status="cancelled" if status == "done" and is_abandoned else status,
        status_text=state,
        kind="".join(get_names(record, "issueType") or get_names(record, "type")),
        labels=get_names(record, "labels"),
        depends=tuple(
            prefix + other for other in (*get_names(record, "blockedBy", "number"), *stated)
        ),
        parent="".join(prefix + other for other in get_names(record, "parent", "number")),
    )
