"""Finds what looks like the tasks of a file, although its reader has not taken it for one. Pure.

A reader knows only the spellings of its format. This check compares the rest of the file with the
tasks that were read, so that a slightly different spelling cannot lose a task in silence.
"""

from __future__ import annotations

import re
from bisect import bisect
from collections.abc import Collection, Iterator, Sequence
from difflib import get_close_matches
from typing import NamedTuple

from waggle.workqueue.taskfile.document import ParsedDocument
from waggle.workqueue.taskfile.formats.heading_plan import BOLD_TITLE_LEVEL, PlanSection
from waggle.workqueue.taskfile.formats.json_values import get_text
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, SourceTask, UnimportedPart
from waggle.workqueue.taskfile.formats.vocabulary import normalize_word, parse_field_name
from waggle.workqueue.taskfile.headings import Heading, get_section_kind, update_headings
from waggle.workqueue.taskfile.markdown import Block

LOOKALIKE_REASON = (
    "it looks like a task, but is not written like the tasks that waggle read. Write it like "
    "them, or reword it if it is not a task"
)
_OTHER_HEADING_REASON = (
    "These headings are not written like the plan's tasks, so waggle took them for other "
    "sections. To import one, write it like the tasks."
)
_NOUNS = ("task", "story", "ticket")
_DECORATION = re.compile(r"(?:[\W_]|(?<=\[)[xX](?=\]))*+")
_LABEL = re.compile(
    r"(?:(?P<stem>[^\W\d_]{1,10})[ #_.\u2013-]{0,2})?(?P<number>\d{1,4}(?:\.\d{1,3}){0,5})"
    r"(?P<letter>[a-z]?)(?![^\W_])(?P<title>.*)"
)
_SEPARATOR = re.compile(r"[*_`]*(?:[:.)\]]| [\u2013\u2014-])")
_CHECKBOX = re.compile(r"\s*+(?:[^\w\s\[`|]{1,6}|\d{1,3}[.)])?\s*+\[[ xX]{0,3}\](?![(\[:])\s*\S")
_GLUED_MARKER = re.compile(r"\d{1,3}[.)][^\W\d]|[*+][^\W\d_][^*]*$")
"""A list item that lacks the space after its marker."""
_FENCE = re.compile(r"\s*+(?:```|~~~)(?!.*```)")


class _Label(NamedTuple):
    """The start of a line such as `T4: Add prices` or `Task 2.1 Add prices`."""

    stem: str
    number: tuple[int, ...]
    letter: str
    title: str


def _parse_label(text: str) -> _Label | None:
    decoration = _DECORATION.match(text)
    match = _LABEL.match(text, decoration.end() if decoration else 0)
    if match is None:
        return None
    number = tuple(map(int, match["number"].split(".")))
    return _Label(match["stem"] or "", number, match["letter"], match["title"])


class _Series:
    """How the tasks that were read are labelled."""

    def __init__(self, lines: Sequence[str], tasks: Sequence[SourceTask]) -> None:
        self.labels: dict[int, _Label] = {}
        for task in tasks:
            # In a plain list, the label is part of the title.
            label = _parse_label(lines[task.line - 1] if task.id else task.title)
            # The first words of `Add 2 buttons` are no label.
            if label and (task.id or label.stem.isupper() or label.stem.lower() in _NOUNS):
                self.labels[task.line] = label
        if len(self.labels) * 2 < len(tasks):
            self.labels = {}
        self.stems = {label.stem.lower() for label in self.labels.values()}
        self._numbers = {(label.number, label.letter) for label in self.labels.values()}
        self._last = max((number[0] for number, _ in self._numbers), default=0)
        titles = [task.title for task in tasks] + [label.title for label in self.labels.values()]
        self._titles = set(filter(None, map(normalize_word, titles)))

    def has(self, label: _Label) -> bool:
        """Return whether `label` only refers to a task that was read."""
        has_title = normalize_word(label.title) in self._titles
        return has_title or (label.number, label.letter) in self._numbers

    def resembles(self, label: _Label) -> bool:
        """Return whether the stem of `label` is the tasks' own, a noun such as Task, or a typo."""
        known = [*self.stems, *_NOUNS, "t"]
        return bool(get_close_matches(label.stem.lower(), known, n=1, cutoff=0.75))

    def is_continued_by(self, label: _Label) -> bool:
        """Return whether `label` fills a gap or follows the last task, and is no part of one."""
        is_part = len(label.number) > 1 and (label.number[:-1], "") in self._numbers
        return label.number[0] <= self._last + 1 and not is_part


def add_lookalikes(
    result: ParsedTaskList, document: ParsedDocument, sections: Sequence[PlanSection]
) -> None:
    """Add to `result` the lines of a Markdown file that may have been meant as tasks."""
    series = _Series(document.lines, result.tasks)
    task_lines = {task.line for task in result.tasks}
    headed = [section for section in sections if section.start + 1 in task_lines]
    lines = {
        *_iter_lookalike_lines(document, series, task_lines, has_headed_tasks=bool(headed)),
        *_iter_stray_rows(document, task_lines),
    }
    details = {line for section in headed for line in range(section.start, section.stop)}
    levels = {section.level for section in headed}
    fields = set.intersection(*map(_list_fields, headed)) if headed else set()
    ordered = sorted(task_lines)
    for section in sections:
        line = section.start + 1
        if bisect(ordered, section.start) != bisect(ordered, section.stop):  # a task, or a phase
            lines.discard(line)
            continue
        is_detail = section.start in details
        is_sibling = section.level in levels and not is_detail
        has_task_fields = is_sibling and bool(fields) and fields <= _list_fields(section)
        fills_gap = is_sibling and _is_in_gap(line, ordered, series)
        if get_section_kind(section.headings) != "notes" and (
            has_task_fields
            or fills_gap
            or _has_task_label(section, series, is_detail=is_detail, is_sibling=is_sibling)
        ):
            lines.add(line)
        elif is_sibling and line not in lines:
            result.skipped.append(UnimportedPart(line, section.title, _OTHER_HEADING_REASON))
    result.skipped = [part for part in result.skipped if part.line not in lines]
    result.unread += [
        UnimportedPart(line, document.lines[line - 1].strip(), LOOKALIKE_REASON)
        for line in sorted(lines)
    ]


def _list_fields(section: PlanSection) -> set[str]:
    return set(filter(None, map(parse_field_name, section.details.split("\n"))))


def _is_in_gap(line: int, task_lines: Sequence[int], series: _Series) -> bool:
    """Return whether the numbers of the tasks around `line` leave out exactly one."""
    index = bisect(task_lines, line)
    before = series.labels.get(task_lines[index - 1]) if index else None
    after = series.labels.get(task_lines[index]) if index < len(task_lines) else None
    return bool(before and after and after.number[-1] - before.number[-1] == 2)


def _has_task_label(
    section: PlanSection, series: _Series, *, is_detail: bool, is_sibling: bool
) -> bool:
    label = _parse_label(section.title)
    if label is None or series.has(label):
        return False
    if not label.stem or label.stem.lower() == "step":  # chapters and steps are numbered too
        return is_sibling and bool(series.labels) and series.is_continued_by(label)
    if is_detail or section.level == BOLD_TITLE_LEVEL:
        return series.resembles(label) and series.is_continued_by(label)
    # `T4 GPU` in a plain list is a topic.
    is_label = bool(series.labels or _SEPARATOR.match(label.title)) or len(label.stem) > 1
    return section.level > 1 and is_label and series.resembles(label)


def _iter_lookalike_lines(
    document: ParsedDocument,
    series: _Series,
    task_lines: Collection[int],
    *,
    has_headed_tasks: bool,
) -> Iterator[int]:
    """Yield the lines that continue the tasks' numbers, or are list items with a broken marker."""
    items = {item.start: item for block in document.blocks for item in block.items}
    for block, index in _iter_text_lines(document):
        text, item = document.lines[index], items.get(index)
        if index + 1 in task_lines:
            continue
        has_checkbox = bool(_CHECKBOX.match(text))
        is_broken = has_checkbox or (block.kind == "list" and _GLUED_MARKER.match(text))
        if is_broken and item is None and not has_headed_tasks:
            yield index + 1
            continue
        label = _parse_label(text)
        if label is None or not series.labels or series.has(label) or block.kind == "heading":
            continue
        if not label.stem:  # any numbered list starts like this
            is_task = "" in series.stems and len(label.number) > 1 and not has_headed_tasks
            is_task = is_task and bool(item and not item.depth)
        elif has_checkbox and not has_headed_tasks:
            is_task = series.resembles(label) and len(label.number) == 1
        else:
            is_title = _SEPARATOR.match(label.title) or label.title.lstrip("*` [")[:1].isupper()
            is_task = bool(is_title) and series.is_continued_by(label) and series.resembles(label)
        if is_task:
            yield index + 1


def _iter_text_lines(document: ParsedDocument) -> Iterator[tuple[Block, int]]:
    """Yield the index of each line that is not in code, a table or a section of notes."""
    headings: tuple[Heading, ...] = ()
    for block in document.blocks:
        headings = update_headings(headings, block)
        if block.kind not in {"list", "text", "heading"} or get_section_kind(headings) == "notes":
            continue
        is_code = False
        for index in range(block.start, block.stop):
            if _FENCE.match(document.lines[index]):
                is_code = not is_code
            elif not is_code:
                yield block, index


def _iter_stray_rows(document: ParsedDocument, task_lines: Collection[int]) -> Iterator[int]:
    """Yield the rows that a blank line or a comment has cut off from a table of tasks."""
    follows_tasks = False
    for block in document.blocks:
        lines = range(block.start + 1, block.stop + 1)
        if block.kind == "table":
            follows_tasks = any(line in task_lines for line in lines)
        elif follows_tasks and block.kind == "text":
            yield from (line for line in lines if document.lines[line - 1].count("|") > 1)


def list_unread_records(value: object, tasks: Sequence[SourceTask]) -> list[UnimportedPart]:
    """Describe the objects in the JSON `value` that look like `tasks`, but are not among them."""
    titles = {task.title for task in tasks}
    # An acceptance criterion can be an object too. It has then become a bullet of the details.
    titles.update(row.removeprefix("- ") for task in tasks for row in task.details.split("\n"))
    unread, pending = [], [("", value)]
    while pending:
        key, current = pending.pop()
        if isinstance(current, list):
            pending += [(key, element) for element in reversed(current)]
        elif isinstance(current, dict):
            pending += reversed(current.items())
            title = get_text(current, "title", "description")
            is_task = "passes" in current or ("title" in current and {"id", "status"} & {*current})
            if key and is_task and title.partition("\n")[0] not in titles and title not in titles:
                reason = (
                    f"it looks like a task, but waggle reads no tasks from `{key}`. Move it to "
                    "the list that has the other tasks"
                )
                unread.append(UnimportedPart(0, title, reason))
    return unread
