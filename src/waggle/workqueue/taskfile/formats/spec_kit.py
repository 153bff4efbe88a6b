"""Reads spec-kit's tasks.md: `- [ ] T014 [P] [US1] Add the service (depends on T012)`.

Tasks and phases run in order. Consecutive `[P]` tasks under one heading run in parallel. Plans
that people number themselves, as in `### T1: Add it`, run in order unless they state dependencies.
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

_ID = re.compile(r"T-?\d{1,4}(?:[a-z]|\.\d+)?\b", re.IGNORECASE)
_PADDED_ID = re.compile(r"T(?:\d\d|XXX)")
"""How spec-kit writes an id. A lone `T4` may as well be the name of something."""
_FIRST_ID = re.compile(r"T-?0*[01](?!\d)")
_TAG = r"\[(?:P|US ?\d+\w?|[A-Z][\w ,+-]{0,20})\](?!\()"
_TASK_START = re.compile(
    rf"(?P<before>(?:{_TAG} ?){{0,3}})[*`\[]{{0,2}}(?P<id>{_ID.pattern}|TXXX)[*`\]:.]{{0,4}}"
    rf"(?P<tags>(?:[ *`]*{_TAG}[*`]*){{0,6}})[ :\u2013\u2014-]*"
)
_MENTION = re.compile(r"[,&/]|T\d|(?:and|is|has|to|through|comes|covers|blocks)\b")
_TASK_HEADING = re.compile(r"(?:\[[ xX]\] *|[^\w*`\[]+)?(?:Task )?")


def read_spec_kit(
    lines: Sequence[str], sections: Sequence[PlanSection], items: Sequence[ListItem]
) -> ParsedTaskList | None:
    """Return the plan's tasks, or None if it is not a spec-kit plan."""
    checkboxes = [entry for entry in items if entry.mark is not None]
    numbered = _list_numbered_tasks(checkboxes)
    has_padded_id = any(_PADDED_ID.match(_split_task_text(entry.text)[0]) for entry in numbered)
    steps, covered = _read_task_headings(sections)
    heading_ids = {task.id for task, _ in steps}
    is_spec_kit = True
    if has_padded_id and len(numbered) * 4 >= sum(not entry.item.depth for entry in checkboxes):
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
        is_spec_kit = all(map(_PADDED_ID.match, heading_ids))
        padded_count = sum(bool(_PADDED_ID.match(task_id)) for task_id in heading_ids)
        has_colons = all(":" in lines[task.line - 1] for task, _ in steps)
        is_series = padded_count > 1 or has_colons or any(map(_FIRST_ID.match, heading_ids))
        if len(steps) < 2 or not is_series:
            return None
        if not is_spec_kit:
            by_line = {section.start + 1: section for section in sections}
            for task, _ in steps:
                task.status, task.status_text = by_line[task.line].status_in_plan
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
    if is_spec_kit or not any(task.depends for task in tasks):
        for task, group in steps:
            sequence.add_step(task, group)
    return ParsedTaskList(
        format="spec-kit" if is_spec_kit else "headings", tasks=tasks, skipped=list(skipped)
    )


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
    seen: set[str] = set()
    has_one_title = sum(section.level == 1 for section in sections) == 1
    phase = ""
    for section in sections:
        if section.level == BOLD_TITLE_LEVEL or section.start in covered:
            continue
        task_id, tags, title = _split_task_text(_TASK_HEADING.sub("", section.title, count=1))
        is_file_title = section.level == 1 and has_one_title
        is_mention = task_id in seen and _MENTION.match(title)
        if not task_id or is_file_title or is_mention:
            phase = section.title
            continue
        seen.add(task_id)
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
