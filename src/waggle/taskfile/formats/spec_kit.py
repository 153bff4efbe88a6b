"""Reads spec-kit's tasks.md: `- [ ] T014 [P] [US1] Add the service (depends on T012)`.

Tasks and phases run in order. Consecutive `[P]` tasks under one heading run in parallel.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.taskfile.formats import checklist
from waggle.taskfile.formats.checklist import ListItem
from waggle.taskfile.formats.model import ParsedTaskList, SourceTask, Status
from waggle.taskfile.formats.sequence import StepSequence
from waggle.taskfile.formats.vocabulary import parse_status
from waggle.taskfile.headings import format_heading_path
from waggle.taskfile.markdown import Block

_ID = re.compile(r"T\d{2,4}(?:[a-z]|\.\d+)?\b", re.IGNORECASE)
_TAG = r"\[(?:P|US ?\d+\w?|[A-Z][\w ,+-]{0,20})\](?!\()"
_TASK_START = re.compile(
    rf"(?P<before>(?:{_TAG} ?){{0,3}})[*`\[]{{0,2}}(?P<id>{_ID.pattern}|TXXX)[*`\]:.]{{0,4}}"
    rf"(?P<tags>(?:[ *`]*{_TAG}[*`]*){{0,6}})[ :\u2013\u2014-]*"
)
_MENTION = re.compile(r"[,&/]|T\d|(?:and|is|has|to|through|comes|covers|blocks)\b")
_TASK_HEADING = re.compile(r"#+ +(?P<checkbox>\[[ xX]\] *|✅ *)?(?:Task )?")
_DONE_HEADING = re.compile(r"✅|\[[xX]\]|\b(?:DONE|COMPLETED?)\b(?! [a-z])")
_STATUS_LINE = re.compile(r"(?im)^\W*status\W+(?:x\W+)?(on hold|won.?t \w+|\w+)")


def read_spec_kit(
    lines: Sequence[str], blocks: Sequence[Block], items: Sequence[ListItem]
) -> ParsedTaskList | None:
    """Return the plan's tasks, or None if it is not a spec-kit plan."""
    checkboxes = [entry for entry in items if entry.mark is not None]
    numbered = _list_numbered_tasks(checkboxes)
    if numbered and len(numbered) * 4 >= sum(not entry.item.depth for entry in checkboxes):
        # A checkbox without an id is a task among tasks, but not in a closing checklist.
        sections = {entry.headings for entry in numbered}
        numbered_lines = {entry.line for entry in numbered}
        chosen = [
            entry
            for entry in checkboxes
            if entry.line in numbered_lines or (entry.headings in sections and not entry.item.depth)
        ]
        stops = {entry.item.start: entry.item.stop for entry in chosen}
        steps = [_read_checkbox(lines, entry, stops) for entry in chosen]
        reason = "it has no task id, so it is part of a checklist"
        skipped = checklist.list_skipped_items(items, {entry.line for entry in chosen}, reason)
    else:
        steps, covered = _read_task_headings(lines, blocks)
        if len(steps) < 2:
            return None
        outside = (entry for entry in items if entry.item.start not in covered)
        skipped = checklist.list_skipped_items(outside, (), "it is not under a task's heading")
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
    details = checklist.read_details(lines, entry.item, stops)
    task = checklist.build_task(entry, task_id, title, details)
    task.labels = tuple(tag for tag in tags if tag != "P")
    return task, format_heading_path(entry.headings) if "P" in tags else None


def _read_task_headings(
    lines: Sequence[str], blocks: Sequence[Block]
) -> tuple[list[tuple[SourceTask, str | None]], set[int]]:
    """Read tasks written as headings, such as `### T001: Add it`; also return their lines."""
    headings = [block for block in blocks if block.kind == "heading"]
    steps: list[tuple[SourceTask, str | None]] = []
    covered: set[int] = set()
    section = ""
    for index, block in enumerate(headings):
        prefix = _TASK_HEADING.match(block.text)
        task_id, tags, title = _split_task_text(block.text[prefix.end() :] if prefix else "")
        if not task_id or block.start in covered:
            section = section if block.start in covered else block.text
            continue
        end = index + 1
        while end < len(headings) and _get_level(headings[end]) > _get_level(block):
            end += 1
        stop = headings[end].start if end < len(headings) else len(lines)
        covered.update(range(block.start, stop))
        details = "\n".join(lines[block.stop : stop]).strip().removesuffix("---").strip()
        task = SourceTask(
            line=block.start + 1,
            id=task_id,
            title=title,
            details=details,
            status=_read_heading_status(block.text, details),
            labels=tuple(tag for tag in tags if tag not in {"P", "X"}),
        )
        steps.append((task, section if "P" in tags else None))
    return steps, covered


def _read_heading_status(heading: str, details: str) -> Status:
    stated = parse_status(match[1]) if (match := _STATUS_LINE.search(details)) else "open"
    if stated in {"done", "cancelled", "deferred"}:
        return stated
    is_ticked = "- [x]" in details.lower() and "- [ ]" not in details
    return "done" if is_ticked or _DONE_HEADING.search(heading) else "open"


def _get_level(heading: Block) -> int:
    return len(heading.text) - len(heading.text.lstrip("#"))
