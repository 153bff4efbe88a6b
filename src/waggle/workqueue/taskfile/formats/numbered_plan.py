"""Reads Kiro's and OpenSpec's tasks.md, whose checkboxes are numbered: `- [ ] 2.1 Add the model`.

Tasks run in order. Task 2.1 is part of task 2, whether or not it is indented. In Kiro, `[ ]*` marks
an optional task and `[-]` one that is in progress.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.workqueue.taskfile.formats import checklist
from waggle.workqueue.taskfile.formats.checklist import ListItem
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, SourceTask, Status
from waggle.workqueue.taskfile.formats.sequence import StepSequence
from waggle.workqueue.taskfile.headings import format_heading_path, get_section_kind
from waggle.workqueue.taskfile.markdown import read_details

_ID = re.compile(r"\d{1,3}[a-z]?(?:\.\d{1,3}[a-z]?){0,5}\b")
_TASK_START = re.compile(
    rf"(?:\*\*)?(?=\d+[a-z]?\.)(?P<id>{_ID.pattern})\.?(?P<optional>\\?\*(?!\*))?(?:\*\*)?:? +"
    r"(?P<parallel>\(P\) +)?"
)
_KIRO_MARKS: dict[str, Status] = {**checklist.MARKS, "-": "started"}


def read_numbered_plan(
    lines: Sequence[str], items: Sequence[ListItem], path: str
) -> ParsedTaskList | None:
    """Return the plan's tasks, or None if neither its numbers nor its `path` mark it as a plan."""
    checkboxes = [entry for entry in items if entry.mark is not None]
    chosen, covered = [], 0
    for entry in checkboxes:  # An unnumbered checkbox below a task is one of its details.
        is_task = entry.item.start >= covered and get_section_kind(entry.headings) != "notes"
        if _TASK_START.match(entry.text) or entry.optional or is_task:
            chosen.append(entry)
            covered = max(covered, entry.item.stop)
    ids = [match["id"] for entry in chosen if (match := _TASK_START.match(entry.text))]
    has_optional = any(entry.optional for entry in chosen)
    is_in_openspec = "/openspec/changes/" in path
    is_kiro = has_optional or "/.kiro/specs/" in path
    if not chosen or not (len(ids) * 2 > len(chosen) or is_kiro or is_in_openspec):
        return None
    is_kiro = not is_in_openspec and (is_kiro or any("." not in task_id for task_id in ids))
    stops = {entry.item.start: entry.item.stop for entry in chosen}
    steps = [_read_checkbox(lines, entry, stops, is_kiro=is_kiro) for entry in chosen]
    tasks = [task for task, _ in steps]
    numbers = [task.id for task in tasks]
    checklist.resolve_stated_dependencies(tasks, _ID)
    _link_steps(steps, numbers, chosen)
    reason = checklist.NOTES_HEADING_REASON
    skipped = checklist.list_skipped_items(items, {entry.line for entry in chosen}, reason)
    return ParsedTaskList(
        format="kiro" if is_kiro else "openspec", tasks=tasks, skipped=list(skipped)
    )


def _read_checkbox(
    lines: Sequence[str], entry: ListItem, stops: dict[int, int], *, is_kiro: bool
) -> tuple[SourceTask, str | None]:
    """Return a task and its parallel group."""
    match = _TASK_START.match(entry.text)
    title = entry.text[match.end() :] if match else entry.text
    if entry.text.startswith("**") and title.count("**") % 2:
        title = title.replace("**", "", 1)
    task = checklist.build_task(
        entry,
        match["id"].upper() if match else "",
        title,
        read_details(lines, entry.item, stops),
        _KIRO_MARKS if is_kiro else checklist.MARKS,
    )
    task.optional = task.optional or bool(match and match["optional"])
    group = f"{format_heading_path(entry.headings)} {task.id.rpartition('.')[0]}"
    return task, group if match and match["parallel"] else None


def _link_steps(
    steps: Sequence[tuple[SourceTask, str | None]],
    numbers: Sequence[str],
    entries: Sequence[ListItem],
) -> None:
    """Find each task's parent, and order the tasks so that a parent follows its sub-tasks."""
    sequence = StepSequence()
    ancestors: list[int] = []
    for index, (task, _) in enumerate(steps):
        while ancestors and not (
            numbers[index].startswith(f"{numbers[ancestors[-1]]}.")
            or entries[index].item.start < entries[ancestors[-1]].item.stop
        ):
            sequence.add_step(*steps[ancestors.pop()])
        if ancestors:
            parent = steps[ancestors[-1]][0]
            task.parent, task.optional = parent.reference, task.optional or parent.optional
            if parent.status == "cancelled" and task.status != "done":
                task.status = "cancelled"  # The next step must not wait only for this one.
        ancestors.append(index)
    for index in reversed(ancestors):
        sequence.add_step(*steps[index])
