"""Reads spec-kit's tasks.md: `- [ ] T014 [P] [US1] Add the service (depends on T012)`.

Tasks and phases run in order. Consecutive `[P]` tasks under one heading run in parallel.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.workqueue.taskfile.formats import checklist
from waggle.workqueue.taskfile.formats.checklist import ListItem
from waggle.workqueue.taskfile.formats.heading_plan import BOLD_TITLE_LEVEL, PlanSection
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, SourceTask
from waggle.workqueue.taskfile.formats.sequence import StepSequence
from waggle.workqueue.taskfile.headings import format_heading_path
from waggle.workqueue.taskfile.markdown import read_details

_ID = re.compile(r"T\d{2,4}(?:[a-z]|\.\d+)?\b", re.IGNORECASE)
_TAG = r"\[(?:P|US ?\d+\w?|[A-Z][\w ,+-]{0,20})\](?!\()"
_TASK_START = re.compile(
    rf"(?P<before>(?:{_TAG} ?){{0,3}})[*`\[]{{0,2}}(?P<id>{_ID.pattern}|TXXX)[*`\]:.]{{0,4}}"
    rf"(?P<tags>(?:[ *`]*{_TAG}[*`]*){{0,6}})[ :\u2013\u2014-]*"
)
_MENTION = re.compile(r"[,&/]|T\d|(?:and|is|has|to|through|comes|covers|blocks)\b")
_TASK_HEADING = re.compile(r"(?:\[[ xX]\] *|✅ *)?(?:Task )?")


def read_spec_kit(
    lines: Sequence[str], sections: Sequence[PlanSection], items: Sequence[ListItem]
) -> ParsedTaskList | None:
    """Return the plan's tasks, or None if it is not a spec-kit plan."""
    checkboxes = [entry for entry in items if entry.mark is not None]
    numbered = _list_numbered_tasks(checkboxes)
    if numbered and len(numbered) * 4 >= sum(not entry.item.depth for entry in checkboxes):
        # A checkbox without an id is a task among tasks, but not in a closing checklist.
        task_headings = {entry.headings for entry in numbered}
        numbered_lines = {entry.line for entry in numbered}
        chosen = [
            entry
            for entry in checkboxes
            if entry.line in numbered_lines
            or (entry.headings in task_headings and not entry.item.depth)
        ]
        stops = {entry.item.start: entry.item.stop for entry in chosen}
        steps = [_read_checkbox(lines, entry, stops) for entry in chosen]
        reason = (
            "In a spec-kit plan, an item without an id such as T001 is part of a checklist, not a "
            "task."
        )
        skipped = checklist.list_skipped_items(items, {entry.line for entry in chosen}, reason)
    else:
        steps, covered = _read_task_headings(sections)
        if len(steps) < 2:
            return None
        outside = (entry for entry in items if entry.item.start not in covered)
        skipped = checklist.list_skipped_items(
            outside,
            (),
            "In this plan, each task has a heading, and items outside those headings are not "
            "tasks.",
        )
    tasks = [task for task, _ in steps]
    checklist.resolve_stated_dependencies(tasks, _ID)
    sequence = StepSequence()
    for task, group in steps:
        sequence.add_step(task, group)
    return ParsedTaskList(format="spec-kit", tasks=tasks, skipped=list(skipped))


def _list_numbered_tasks(checkboxes: Sequence[ListItem]) -> list[ListItem]:
    """Return the checkboxes that define a task, unlike a later `T004 and T005 share no file`."""
    numbered, seen = [], set()
    for entry in checkboxes:
        task_id, _, title = _split_task_text(entry.text)
        is_mention = task_id in seen and _MENTION.match(title)
        if task_id and not is_mention:
            numbered.append(entry)
            seen.add(task_id)
    return numbered


def _split_task_text(text: str) -> tuple[str, list[str], str]:
    """Return a task's id, the tags around it and its title."""
    match = _TASK_START.match(text)
    if match is None:
        return "", [], text
    tags = re.findall(r"\[([^\]]*)\]", match["before"] + match["tags"])
    title = text[match.end() :]
    if title.count("**") % 2:  # The emphasis started before the id.
        title = title.replace("**", "", 1)
    if title.endswith("[P]"):
        tags, title = [*tags, "P"], title.removesuffix("[P]")
    return match["id"].upper(), tags, title.strip()


def _read_checkbox(
    lines: Sequence[str], entry: ListItem, stops: dict[int, int]
) -> tuple[SourceTask, str | None]:
    """Return a task and its parallel group."""
    task_id, tags, title = _split_task_text(entry.text)
    details = read_details(lines, entry.item, stops)
    task = checklist.build_task(entry, task_id, title, details)
    task.labels = tuple(tag for tag in tags if tag != "P")
    return task, format_heading_path(entry.headings) if "P" in tags else None


def _read_task_headings(
    sections: Sequence[PlanSection],
) -> tuple[list[tuple[SourceTask, str | None]], set[int]]:
    """Read tasks written as headings, such as `### T001: Add it`; also return their lines."""
    steps: list[tuple[SourceTask, str | None]] = []
    covered: set[int] = set()
    phase = ""
    for section in sections:
        if section.level == BOLD_TITLE_LEVEL or section.start in covered:
            continue
        task_id, tags, title = _split_task_text(_TASK_HEADING.sub("", section.title, count=1))
        if not task_id:
            phase = section.title
            continue
        covered.update(range(section.start, section.stop))
        status, _ = section.status
        task = SourceTask(
            line=section.start + 1,
            id=task_id,
            title=title,
            details=section.details,
            status=status if status in {"done", "cancelled", "deferred"} else "open",
            labels=tuple(tag for tag in tags if tag not in {"P", "X"}),
        )
        steps.append((task, phase if "P" in tags else None))
    return steps, covered
