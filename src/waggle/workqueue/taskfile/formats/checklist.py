"""Finds the checkboxes of a Markdown plan, with their headings and details."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from waggle.workqueue.taskfile.formats.model import (
    SourceTask,
    Status,
    UnimportedPart,
    join_sections,
)
from waggle.workqueue.taskfile.formats.vocabulary import STATUS_BY_SECTION
from waggle.workqueue.taskfile.header import MARK
from waggle.workqueue.taskfile.headings import (
    Heading,
    format_heading_path,
    get_section_kind,
    update_headings,
)
from waggle.workqueue.taskfile.line import get_bullet_prefix
from waggle.workqueue.taskfile.markdown import Block, Item
from waggle.workqueue.taskfile.tag_spellings import iter_tags

NO_CHECKBOX_REASON = (
    "In this file, a bullet without a checkbox is a note. To make it a task, start it with `- [ ]`."
)
_PLAN_NOTE_REASON = (
    "In this plan, a bullet without a checkbox is a note. To make it a task, write it like the "
    "plan's other tasks."
)
NOTES_HEADING_REASON = (
    "Items under a heading such as `Notes` are not tasks. To import one, move it under another "
    "heading."
)
PLACEHOLDER_REASON = "A placeholder such as `(none)` or `Nothing yet` is not a task."
MARKS: Mapping[str, Status] = {
    "": "open", "x": "done", "✓": "done", "✔": "done", "✅": "done", "/": "started",
    "~": "started", "-": "cancelled",
}  # fmt: skip
_CHECKBOX = re.compile(r"\[ ?([^\w\[\]]?|[xX]) ?\](?!\()(\\?\*(?!\*))?\s*")
"""A checkbox that is not a link, and the asterisk that marks it as optional."""
_DEPENDENCY_CLAUSE = re.compile(
    r"(?<!not )(?<!no )\b(?:depends? (?:up)?on|depends|dependencies|deps|blocked by"
    r"|(?:needs|requires|prerequisites?|after)(?=[*_]*:[*_ ]*(?:tasks? |T-?\d)))\b[*_: ]*"
    r"(?P<noun>tasks? #?)?",
    re.IGNORECASE,
)
_QUANTITY = re.compile(r"\d[\d.]* (?!(?:and|to|through|being)\b)[a-z]")
"""A number that is not a task's id, as in `depends on 2 services`."""
_LIST_SEPARATOR = re.compile(r"(?:[ ,&+/*`]|\band\b|\b[Tt]ask\b)+")
_RANGE_SEPARATOR = re.compile(r" ?(?:[-\u2013\u2014]|\.\.|to|through) ?")
_RANGE_MAX = 200
"""The most tasks that one range expands to, which is already more than a task can depend on."""


class ListItem(Struct, frozen=True, kw_only=True):
    """A list item of a plan."""

    item: Item
    headings: tuple[Heading, ...]
    mark: str | None
    """The character in its checkbox, in lower case; None if it has no checkbox."""
    optional: bool
    text: str
    """Its text after the checkbox."""

    @property
    def line(self) -> int:
        return self.item.start + 1


def list_items(blocks: Sequence[Block]) -> list[ListItem]:
    """Return all list items, including nested ones, in order."""
    items: list[ListItem] = []
    headings: tuple[Heading, ...] = ()
    for block in blocks:
        headings = update_headings(headings, block)
        for item in block.items:
            text = item.text[len(get_bullet_prefix(item.text)) :]
            checkbox = _CHECKBOX.match(text)
            items.append(
                ListItem(
                    item=item,
                    headings=headings,
                    mark=checkbox[1].strip().lower() if checkbox else None,
                    optional=bool(checkbox and checkbox[2]),
                    text=text[checkbox.end() :] if checkbox else text,
                )
            )
    return items


def build_task(
    entry: ListItem, task_id: str, title: str, details: str, marks: Mapping[str, Status] = MARKS
) -> SourceTask:
    """Return the task of a checkbox, with its section at the end of its details."""
    status = marks.get(entry.mark or "", "unknown")
    if status == "open":
        status = STATUS_BY_SECTION.get(get_section_kind(entry.headings), status)
    if title.startswith("~~") and status == "open":
        status = "cancelled"
    section = format_heading_path(entry.headings)
    return SourceTask(
        line=entry.line,
        id=task_id,
        title=title,
        details=join_sections(("", details), ("", section and f"Section: {section}")),
        status=status,
        status_text=f"[{entry.mark}]" if entry.mark else "",
        optional=entry.optional,
    )


def list_skipped_items(
    items: Iterable[ListItem], task_lines: Collection[int], checkbox_reason: str
) -> Iterator[UnimportedPart]:
    """Yield the items that are neither tasks nor details of one."""
    covered = 0
    for entry in items:
        if entry.item.start < covered:
            continue
        if entry.line in task_lines:
            covered = entry.item.stop
        elif entry.text:
            reason = _PLAN_NOTE_REASON if entry.mark is None else checkbox_reason
            yield UnimportedPart(entry.line, entry.item.text, reason)


def list_unread_blocks(blocks: Iterable[Block]) -> list[UnimportedPart]:
    """Describe the tables, code, quotations and HTML among `blocks`, which nothing has read."""
    unread = []
    for block in blocks:
        if block.kind == "table":
            reason = (
                "waggle read no tasks from this table. In a plain task list, a table needs "
                "columns such as Task and Status."
            )
        elif block.kind == "other" and block.text and not block.text.startswith(MARK):
            reason = "waggle does not look for tasks in code blocks, quotations or HTML."
        else:
            continue
        unread.append(UnimportedPart(block.start + 1, " ".join(block.text.split())[:200], reason))
    return unread


def resolve_stated_dependencies(tasks: Sequence[SourceTask], id_pattern: re.Pattern[str]) -> None:
    """Set each task's `depends` from phrases such as `depends on T001, T003-T005`.

    A repeated id identifies nothing, so it is cleared, and references to it stay unresolved.
    """
    positions: dict[str, int] = {}
    for position, task in enumerate(tasks):
        if task.id in positions:
            tasks[positions[task.id]].id = task.id = ""
        elif task.id:
            positions[task.id] = position
    for task in tasks:
        text = f"{task.title}\n{task.details}"
        found: dict[str, None] = {}
        for clause in _DEPENDENCY_CLAUSE.finditer(text):
            if not clause["noun"] and _QUANTITY.match(text, clause.end()):
                continue
            for first, last in _iter_id_ranges(text, clause.end(), id_pattern):
                found |= {first: None, last: None}
                if first in positions and last in positions:
                    start = positions[first]
                    span = tasks[start : min(positions[last], start + _RANGE_MAX)]
                    found |= {other.reference: None for other in span if other is not task}
        task.depends = tuple(found)


def refuse_unread_dependencies(tasks: Iterable[SourceTask], remedy: str) -> None:
    """Set the `problem` of each task that states its dependencies only in a tag, which is not read.

    `remedy` says how its format states them.
    """
    for task in tasks:
        if task.depends or task.status in {"done", "cancelled"}:
            continue
        for tag in iter_tags(re.sub(r"`[^`]*`", "", task.title)):
            if tag.name == "depends":
                task.problem = task.problem or (
                    f"waggle does not read {tag.text} as a dependency in this file's format. To "
                    f"state a dependency, {remedy}. To keep the text in the title, put it in "
                    "backticks"
                )


def _iter_id_ranges(
    text: str, position: int, pattern: re.Pattern[str]
) -> Iterator[tuple[str, str]]:
    """Yield the first and last id of each element of the list that starts at `position`."""
    while first := pattern.match(text, position):
        dash = _RANGE_SEPARATOR.match(text, first.end())
        last = (pattern.match(text, dash.end()) if dash else None) or first
        yield first[0].upper(), last[0].upper()
        separator = _LIST_SEPARATOR.match(text, last.end())
        if separator is None:
            return
        position = separator.end()
