"""Reads Backlog.md task files, each of which is one task with YAML front matter.

The checkboxes in such a file are acceptance criteria, not tasks.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from waggle.workqueue.taskfile.formats.json_values import Record, get_names, get_text
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, SourceTask, UnimportedPart
from waggle.workqueue.taskfile.formats.vocabulary import parse_priority, parse_status

FRONT_MATTER_CHARS_MAX = 16 * 1024
_FRONT_MATTER = re.compile(
    rf"\s*--- *\n(.{{0,{FRONT_MATTER_CHARS_MAX}}}?)\n--- *(?:\n|\Z)", re.DOTALL
)
_REQUIRED_FIELDS = (r"id: *['\"]?[\w-]*\d", "title:", "status:")
_PEOPLE_FIELDS = re.compile(r"^(?:assignee|reporter):.*(?:\n[ -].*)*", re.MULTILINE)
"""Fields that are not imported, and that often have an unquoted `@name`, which is not YAML."""
_TASK_FILE_NAME = re.compile(r"(?:^|/)(?!doc|decision|draft)[a-z]+[-_ ]?\d[^/]*$", re.IGNORECASE)
_SECTION_MARKER = re.compile(r"^<!-- [A-Z_:]+:(?:BEGIN|END) -->\n?", re.MULTILINE)


def is_backlog_task(text: str) -> bool:
    match = _FRONT_MATTER.match(text)
    return match is not None and all(
        re.search(f"^{field}", match[1], re.MULTILINE | re.IGNORECASE) for field in _REQUIRED_FIELDS
    )


def read_backlog(texts_by_name: Mapping[str, str]) -> ParsedTaskList:
    """Return the tasks of these files, in the order of the board."""
    result = ParsedTaskList(format="backlog", tasks=[], is_export=True)
    ranked: list[tuple[float, list[int], SourceTask]] = []
    for name, text in texts_by_name.items():
        match = _FRONT_MATTER.match(text)
        if match is None or not is_backlog_task(text):
            rule = "a Backlog.md task only if its front matter has an id, a title and a status"
            if _TASK_FILE_NAME.search(name):
                result.unread.append(UnimportedPart(0, name, f"a file is {rule}"))
            else:
                result.skipped.append(UnimportedPart(0, name, f"A file is {rule}."))
        elif (fields := _parse_front_matter(match[1])) is None:
            result.tasks.append(
                SourceTask(title=name, problem="its front matter is not valid YAML")
            )
        else:
            task, ordinal = _read_task(fields, text[match.end() :]), get_text(fields, "ordinal")
            numbers = [int(number) for number in re.findall(r"\d{1,9}", task.id)]
            ranked.append((float(ordinal if ordinal.isdecimal() else "inf"), numbers, task))
    result.tasks += [task for *_, task in sorted(ranked, key=lambda entry: entry[:2])]
    return result


def _parse_front_matter(text: str) -> Record | None:
    import yaml  # imported lazily: only this format needs it

    try:
        # BaseLoader builds only strings, lists and dicts, so the id 1.10 does not become 1.1.
        fields = yaml.load(_PEOPLE_FIELDS.sub("", text), yaml.BaseLoader)  # noqa: S506
    except yaml.YAMLError, RecursionError:  # The caller reports the file.
        return None
    if not isinstance(fields, dict):
        return None
    return {str(name).lower(): value for name, value in fields.items()}


def _read_task(fields: Record, body: str) -> SourceTask:
    status = get_text(fields, "status")
    return SourceTask(
        id=_normalize_id(get_text(fields, "id")),
        title=get_text(fields, "title"),
        details=_SECTION_MARKER.sub("", body).strip(),
        status=parse_status(status),
        status_text=status,
        priority=parse_priority(get_text(fields, "priority")),
        kind=get_text(fields, "type"),
        labels=get_names(fields, "labels"),
        depends=tuple(map(_normalize_id, get_names(fields, "dependencies"))),
        parent=_normalize_id(get_text(fields, "parent_task_id", "parent")),
    )


def _normalize_id(task_id: str) -> str:
    """Return `task-7.1` for `BACK-007.01`, since projects change their prefix and padding."""
    match = re.fullmatch(r"(?!draft)(?:[a-z_]+-)?(\d[\d.]*)", task_id.lower())
    return "task-" + re.sub(r"\b0+(?=\d)", "", match[1]) if match else task_id
