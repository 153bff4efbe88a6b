"""Finds the task lines in QUEUE.md, and rewrites the file while preserving all other text. Pure.

The managed region runs from waggle's header to its end marker. It lists the open tasks in sections
and is regenerated every time. Other text inside it is moved below it, byte for byte. Outside the
region only a task's own line changes, and it stays where it is.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from msgspec import Struct, structs

from waggle.core.state.task_entries import State
from waggle.workqueue.taskfile.header import BOM, MARK
from waggle.workqueue.taskfile.headings import (
    Heading,
    SectionKind,
    get_section_kind,
    update_headings,
)
from waggle.workqueue.taskfile.limits import MARKDOWN_LINES_MAX, check_limit
from waggle.workqueue.taskfile.line import (
    LineError,
    QueueLine,
    format_line,
    get_bullet_prefix,
    has_checkbox,
    is_placeholder,
    parse_line,
    starts_with_attribute,
    starts_with_exact_attribute,
    strip_checkbox,
)
from waggle.workqueue.taskfile.markdown import Block, Item, parse_blocks, read_details
from waggle.workqueue.taskfile.titles import TitleSplitter

SECTIONS = ("Ready", "Taken", "Waiting", "Done")
REFUSED_SECTION = "Not understood"
END_MARKER = f"{MARK} end; what stands below is yours -->"
REMOVED_MARKER = f"{MARK} removed -->"
"""Marks a removed task in a line that the user wrote, which waggle must not delete."""
_HEADINGS = {"# Queue", *(f"## {name}" for name in (*SECTIONS, REFUSED_SECTION))}
_JOINED_TASKS = re.compile(r"(?<!DONE)(?<!TODO)(?<=\S) +(?=\[seq:)")
"""Matches where a formatter joined two task lines, except after a DONE or TODO keyword."""
_CHECKBOXES = {"open": "[ ] ", "done": "[x] ", "dropped": "[-] "}


class TaskEntry(Struct, frozen=True, kw_only=True):
    """A line that is a task, or may be intended as one."""

    item: Item
    is_managed: bool
    """Whether it is in the managed region."""
    is_unmarked: bool = False
    """Whether it has neither a bullet nor an attribute that marks it as a task."""
    section: SectionKind = "open"
    """What the user's headings say about it."""
    block_start: int = 0
    """The first line of its list."""

    @property
    def has_tags(self) -> bool:
        """Whether it has one of waggle's attributes, such as `[seq:1]`."""
        return starts_with_attribute(strip_checkbox(self.content))

    @property
    def has_exact_tags(self) -> bool:
        """Whether it starts with one as waggle writes it, which another tool's plan would not."""
        return starts_with_exact_attribute(strip_checkbox(self.content))

    @property
    def is_plain(self) -> bool:
        """Whether it is a bullet with neither a checkbox nor an attribute."""
        return not (self.is_unmarked or has_checkbox(self.item.text) or self.has_tags)

    @property
    def is_placeholder(self) -> bool:
        """Whether it only says that its list is empty."""
        return not self.is_unmarked and is_placeholder(strip_checkbox(self.content))

    @property
    def is_under_notes(self) -> bool:
        """Whether its heading marks it as a note."""
        is_context = self.section == "context" and self.is_plain
        return is_context or (self.section == "notes" and not self.has_tags)

    @property
    def section_state(self) -> State:
        """The state that its headings imply. Under Blocked, that depends on its dependencies."""
        if self.section == "deferred":
            return "dropped"
        return self.section if self.section in ("done", "dropped") else "open"

    @property
    def number(self) -> int:
        """Its line number in the file, starting at 1."""
        return self.item.start + 1

    @property
    def content(self) -> str:
        """Its text, without the bullet."""
        return self.item.text[len(get_bullet_prefix(self.item.text)) :]


class ParsedDocument(Struct, frozen=True, kw_only=True):
    """A parsed QUEUE.md."""

    lines: Sequence[str]
    blocks: Sequence[Block]
    entries: Sequence[TaskEntry]
    managed_start: int
    """The first line of the managed region, or the number of lines if there is none."""
    managed_lines: Collection[int]
    """The indexes of the lines that waggle may replace."""
    has_title: bool
    """Whether the managed region has its heading."""
    prose_lines: Sequence[int]
    """The numbers of the lines of prose outside the managed region."""

    def get_item_notes(self, item: Item) -> str:
        """Return the text below `item` that belongs to it, excluding nested tasks."""
        first, last = (
            bisect_left(self.entries, index, key=lambda entry: entry.item.start)
            for index in (item.text_end, item.stop)
        )
        stops = {entry.item.start: entry.item.stop for entry in self.entries[first:last]}
        return read_details(self.lines, item, stops)


def parse_document(
    text: str, *, bullets: bool = True, titles: Iterable[str] = ()
) -> ParsedDocument:
    """Parse a QUEUE.md. Without `bullets`, every line next to a task line is a task too.

    That is the format that earlier versions wrote. `titles` are those of existing tasks.
    """
    check_limit(text.count("\n"), MARKDOWN_LINES_MAX, "lines")
    lines = text.split("\n")
    blocks = parse_blocks(lines)
    split_item = TitleSplitter(titles).split_item
    headings: tuple[Heading, ...] = ()
    entries: list[TaskEntry] = []
    managed_lines: set[int] = set()
    begun = ended = in_managed_region = titled = False
    prose_lines: list[int] = []
    managed_start = len(lines)
    for block in blocks:
        is_marker = block.kind == "other" and block.text.startswith(MARK)
        if is_marker and not begun:
            begun, in_managed_region, managed_start = True, True, block.start
        elif is_marker and block.text == END_MARKER:
            ended, in_managed_region = True, False
            managed_lines.update(range(block.start, block.stop))
        elif block.kind == "heading" and begun and not ended:
            in_managed_region = block.text in _HEADINGS
        titled = titled or (in_managed_region and block.text == "# Queue")
        if in_managed_region and (is_marker or block.kind == "heading"):
            managed_lines.update(range(block.start, block.stop))
        block_entries = []
        if block.kind == "list":
            block_entries = list(_parse_list_entries(block, in_managed_region=in_managed_region))
        elif block.kind == "text":
            block_entries = list(
                _parse_paragraph_entries(
                    block, in_managed_region=in_managed_region, bullets=bullets
                )
            )
        headings = () if in_managed_region else update_headings(headings, block)
        section = get_section_kind(headings)
        entries += [
            structs.replace(
                entry, item=split_item(entry.item), section=section, block_start=block.start
            )
            for entry in block_entries
        ]
        if in_managed_region:
            managed_lines.update(
                line
                for entry in block_entries
                if not (entry.is_unmarked or entry.item.depth)
                for line in range(entry.item.start, entry.item.stop)
            )
        elif block.kind == "text" and not block_entries:
            prose_lines += range(block.start + 1, block.stop + 1)
    return ParsedDocument(
        lines=lines,
        blocks=[
            structs.replace(block, items=tuple(map(split_item, block.items))) for block in blocks
        ],
        entries=entries,
        managed_start=managed_start,
        managed_lines=managed_lines,
        has_title=titled,
        prose_lines=prose_lines,
    )


def _parse_list_entries(block: Block, *, in_managed_region: bool) -> Iterator[TaskEntry]:
    for item in block.items:
        content = item.text[len(get_bullet_prefix(item.text)) :]
        if content.startswith(MARK) or not content:
            continue
        # A nested item is a task only if it is marked as one. Otherwise it is a note.
        if item.depth and not (has_checkbox(item.text) or starts_with_attribute(content)):
            continue
        if not (in_managed_region and item.unindented_lines):
            yield TaskEntry(item=item, is_managed=in_managed_region and not item.depth)
            continue
        # Markdown reads an unindented line as a continuation, but people mean a new item.
        end = item.text_end - item.unindented_lines
        indented_part = structs.replace(
            item, text_end=end, stop=end, lines=item.lines[: -item.unindented_lines]
        )
        yield TaskEntry(item=indented_part, is_managed=not item.depth)
        for index, row in enumerate(item.lines[end - item.start :], end):
            yield TaskEntry(
                item=_make_item(index, [row]),
                is_managed=True,
                is_unmarked=not starts_with_attribute(row),
            )


def _parse_paragraph_entries(
    block: Block, *, in_managed_region: bool, bullets: bool
) -> Iterator[TaskEntry]:
    rows = block.text.split("\n")
    marked = [starts_with_attribute(row) for row in rows]
    if not any(marked):
        if in_managed_region:
            yield TaskEntry(item=_make_item(block.start, rows), is_managed=True, is_unmarked=True)
        return
    if in_managed_region and any(
        map(_JOINED_TASKS.search, rows)
    ):  # A formatter joined all lines into one paragraph.
        for content in _JOINED_TASKS.split(" ".join(rows)):
            item = Item(start=block.start, text_end=block.stop, stop=block.stop, lines=(content,))
            yield TaskEntry(item=item, is_managed=True)
        return
    for index, row in enumerate(rows):
        plain = not marked[index] and (bullets or not in_managed_region)
        yield TaskEntry(
            item=_make_item(block.start + index, [row]),
            is_managed=in_managed_region,
            is_unmarked=plain,
        )


def _make_item(start: int, rows: Sequence[str]) -> Item:
    stop = start + len(rows)
    return Item(start=start, text_end=stop, stop=stop, lines=tuple(rows))


class QueueContent(Struct, frozen=True, kw_only=True):
    """The tasks that the file should show now."""

    sections: Sequence[tuple[str, Sequence[tuple[str, QueueLine]]]]
    """The open tasks in each section, with their ids."""
    pinned: Mapping[str, QueueLine]
    """Tasks that keep their own line in the file, open or not. Removed tasks are absent."""
    hints: Mapping[str, str] = {}
    """How to unblock each permanently blocked task."""
    omitted_count: int = 0
    """The number of open tasks that are not shown."""


RefusalReasons = Mapping[tuple[int, str], str]
"""The reason why each line was refused, keyed by its number and text."""


class DocumentParts(Struct, frozen=True):
    """The text before and after the header line."""

    before: str
    after: str


def render_new_document(content: QueueContent) -> DocumentParts:
    """Return a document that contains only the managed region."""
    return DocumentParts(
        "", "\n".join(["", "# Queue", "", *_render_managed_region(content, {}, [])])
    )


def rewrite_document(
    document: ParsedDocument,
    content: QueueContent,
    tasks: Mapping[int, str],
    reasons: RefusalReasons,
) -> DocumentParts:
    """Regenerate the managed region, preserving all other text.

    `tasks` has the task of each recognized line, and `reasons` says why the others were refused.
    """
    lines = _update_unmanaged_task_lines(document, content, tasks, reasons)
    known_tasks = {task for _, rows in content.sections for task, _ in rows} | content.pinned.keys()
    notes: dict[str, str] = {}
    refused: list[tuple[str, str]] = []
    for entry in document.entries:
        item = entry.item
        item_notes = _join_lines(lines, range(item.text_end, item.stop))
        if not entry.is_managed or entry.is_unmarked:
            continue
        if reason := reasons.get((entry.number, item.text)):
            item_text = "\n".join(item.lines)
            refused.append((f"{item_text}\n{item_notes}" if item_notes else item_text, reason))
        elif item_notes and (task := tasks.get(entry.number, "")) in known_tasks:
            notes[task] = item_notes
        elif item_notes:
            refused.append(
                (f"- {REMOVED_MARKER} {entry.content}\n{item_notes}", "its task was removed")
            )
    managed = _render_managed_region(content, notes, refused)
    before = "".join(
        f"{lines[index]}\n" for index in range(document.managed_start) if index in lines
    )
    head = ["# Queue", ""] if document.has_title or not before else []
    user_text = _collect_user_text(document, lines)
    end = [END_MARKER, "", user_text] if user_text else []
    text = "\n".join(["", *head, *managed, *end]) if head or managed or end else ""
    crlf = document.lines[0].endswith("\r")
    if before and document.managed_start == len(document.lines):  # The managed region is new.
        ending = "\r\n" if crlf else "\n"
        before = before[:-1] + ("" if before.endswith("\n\n") else ending) + ending
    if not before and document.lines[0].startswith(BOM):
        before = BOM
    return DocumentParts(before, re.sub(r"\r?\n", "\r\n", text) if crlf else text)


def _render_managed_region(
    content: QueueContent, notes: Mapping[str, str], refused: Sequence[tuple[str, str]]
) -> list[str]:
    """Render the managed region, with `notes` below their tasks and `refused` lines last."""
    lines: list[str] = []
    listed = {task for _, rows in content.sections for task, _ in rows}
    done = [(task, content.pinned[task]) for task in notes if task not in listed]
    for title, rows in (*content.sections, ("Done", done)):
        lines += [f"## {title}", ""] if rows else []
        for task, line in rows:
            lines += [f"- {_format_with_checkbox(line)}", *([notes[task]] if task in notes else [])]
            lines += [f"{MARK} {content.hints[task]} -->"] if task in content.hints else []
        lines += [""] if rows else []
    if content.omitted_count:
        lines += [f"{MARK} {content.omitted_count} more are open: `waggle task list` -->", ""]
    lines += [f"## {REFUSED_SECTION}", ""] if refused else []
    for text, reason in refused:
        lines += [f"{MARK} {reason.replace('--', '- -')} -->", "", text, ""]
    return lines


def _format_with_checkbox(line: QueueLine, checkbox: str = "") -> str:
    """Format `line` with a checkbox that shows the task's state."""
    checkbox = checkbox if line.state == "open" else _CHECKBOXES[line.state]
    return checkbox + format_line(structs.replace(line, state="open"))


def _update_unmanaged_task_lines(
    document: ParsedDocument,
    content: QueueContent,
    tasks: Mapping[int, str],
    reasons: RefusalReasons,
) -> dict[int, str]:
    """Return the document's lines, with tasks outside the managed region updated in place."""
    lines = dict(enumerate(document.lines))
    for entry in document.entries:
        item = entry.item
        refused = (entry.number, item.text) in reasons
        if entry.is_managed or refused or entry.number not in tasks:
            continue
        text, ending = item.text, "\r" if lines[item.start].endswith("\r") else ""
        original_bullet = get_bullet_prefix(item.lines[0])
        bullet = original_bullet or "- "
        if lines[item.start].startswith(BOM):
            bullet = BOM + (bullet if original_bullet == "" else bullet[1:])
        line = content.pinned.get(tasks[entry.number])
        if line is None:
            updated = f"{REMOVED_MARKER} {text[len(get_bullet_prefix(text)) :]}"
        elif original_bullet and is_equivalent_line(text, line):
            continue
        else:
            updated = _format_with_checkbox(line, "[ ] " if has_checkbox(text) else "")
        lines[item.start] = f"{bullet}{updated}{ending}"
        for index in range(item.start + 1, item.text_end):
            del lines[index]
    return lines


def is_equivalent_line(text: str, line: QueueLine) -> bool:
    """Return whether `text` parses to `line`, ignoring waggle's annotations."""
    try:
        return parse_line(text) == structs.replace(line, notes=())
    except LineError:  # An invalid line matches nothing.
        return False


def _join_lines(lines: Mapping[int, str], indexes: Iterable[int]) -> str:
    """Join the lines at `indexes`, without leading or trailing blank lines."""
    text = "\n".join(lines[index] for index in indexes if index in lines)
    return re.sub(r"\A(?:[^\S\n]*\n)+|\s+\Z", "", text)


def _collect_user_text(document: ParsedDocument, lines: Mapping[int, str]) -> str:
    """Return the user's text from the header onward, as consecutive paragraphs."""
    indexes = [
        index
        for index in range(document.managed_start, len(document.lines))
        if index not in document.managed_lines
    ]
    runs = groupby(enumerate(indexes), key=lambda pair: pair[1] - pair[0])
    texts = (_join_lines(lines, [index for _, index in run]) for _, run in runs)
    text = "\n\n".join(text for text in texts if text)
    return f"{text}\n" if text else ""
