"""Reads any Markdown list. Its items may have waggle's tags, such as `[priority:2]`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence

from waggle.workqueue.taskfile.document import ParsedDocument, TaskEntry
from waggle.workqueue.taskfile.formats.checklist import (
    NO_CHECKBOX_REASON,
    NOTES_HEADING_REASON,
    PLACEHOLDER_REASON,
    list_unread_blocks,
    refuse_unread_dependencies,
)
from waggle.workqueue.taskfile.formats.markdown_table import marks_tasks, read_table
from waggle.workqueue.taskfile.formats.model import (
    STATUS_BY_STATE,
    ParsedTaskList,
    SourceTask,
    UnimportedPart,
    build_format_error,
)
from waggle.workqueue.taskfile.formats.vocabulary import (
    FIELD_NAMES,
    STATUS_BY_SECTION,
    normalize_word,
    parse_field_name,
    parse_stated_status,
)
from waggle.workqueue.taskfile.headings import Heading, update_headings
from waggle.workqueue.taskfile.line import (
    LOOKS_DONE_REASON,
    NO_BULLET_REASON,
    LineError,
    has_checkbox,
    is_placeholder,
    looks_done,
    parse_line,
    select_lasting_number,
)
from waggle.workqueue.taskfile.markdown import Block
from waggle.workqueue.taskfile.tag_spellings import list_seq_numbers
from waggle.workqueue.taskfile.term_tags import describe_misplaced_term


def read_markdown_list(document: ParsedDocument, known_titles: Collection[str]) -> ParsedTaskList:
    """Return the tasks of a list. In a file that marks its tasks, plain bullets are notes.

    The marks are checkboxes, or the statuses in a table. There are three exceptions. Items that
    were ticked off in a plain list do not make it a checklist. A list whose bullets are
    `known_titles`, from an earlier import, or are repeated in a table, is a list of tasks. And if
    all checkboxes are nested, they are the sub-tasks of a plain list.
    """
    result = ParsedTaskList(format="markdown", tasks=[])
    entries = [(entry, _read_entry(document, entry)) for entry in document.entries]
    checkboxes = [entry for entry in document.entries if has_checkbox(entry.item.text)]
    tables = [pair for pair in _iter_blocks(document) if pair[0].kind == "table"]
    rows_by_table = {block.start: read_table(block, headings) for block, headings in tables}
    # A table that yields no task, such as a list of tested browsers, does not displace the list.
    has_marks = _is_checklist(document, entries) or any(
        rows_by_table[block.start] and marks_tasks(block, headings) for block, headings in tables
    )
    row_titles = {task.title for rows in rows_by_table.values() for task in rows or ()}
    plain_task_lists = {
        entry.block_start
        for entry, task in entries
        if entry.is_plain and (task.title in known_titles or task.title in row_titles)
    }
    if all(entry.item.depth for entry in checkboxes):
        plain_task_lists.update(entry.block_start for entry in checkboxes)
    board_start = _find_board_start(document)
    ancestors: list[tuple[int, SourceTask]] = []
    for entry, task in entries:
        is_note = entry.is_plain and has_marks and entry.block_start not in plain_task_lists
        if entry.is_unmarked:
            task.problem = NO_BULLET_REASON
        elif entry.is_placeholder:
            result.skipped.append(UnimportedPart(entry.number, entry.item.text, PLACEHOLDER_REASON))
            continue
        elif entry.is_under_notes and task.title not in known_titles:
            result.skipped.append(
                UnimportedPart(entry.number, entry.item.text, NOTES_HEADING_REASON)
            )
            continue
        elif entry.is_plain and entry.number <= board_start and task.title not in known_titles:
            reason = (
                "Bullets above the first section of a board are read as its introduction. To "
                "import one, move it into a section."
            )
            result.skipped.append(UnimportedPart(entry.number, entry.item.text, reason))
            continue
        elif is_note and entry.section in {"open", "blocked"}:
            result.skipped.append(UnimportedPart(entry.number, entry.item.text, NO_CHECKBOX_REASON))
            continue
        while ancestors and ancestors[-1][0] < entry.number:
            ancestors.pop()
        task.parent = ancestors[-1][1].reference if ancestors else ""
        ancestors.append((entry.item.stop, task))
        result.tasks.append(task)
        if task.wants_answer and (note := describe_misplaced_term(task.line, task.title)):
            result.notes.append(note)
    _refuse_fields(result.tasks, {entry.number for entry in document.entries if entry.is_plain})
    _add_tables(result, document, rows_by_table)
    return result


def _iter_blocks(document: ParsedDocument) -> Iterator[tuple[Block, tuple[Heading, ...]]]:
    """Yield each block of `document` with the headings above it."""
    headings: tuple[Heading, ...] = ()
    for block in document.blocks:
        headings = update_headings(headings, block)
        yield block, headings


def _find_board_start(document: ParsedDocument) -> int:
    """Return where the sections of a board with a Ready heading start, or 0 for another file.

    The bullets above them explain how to use the board.
    """
    headings = [block for block in document.blocks if block.kind == "heading"]
    ready = [block for block in headings if normalize_word(block.text.partition("(")[0]) == "ready"]
    if not ready:
        return 0
    marker = ready[0].text.split()[0]
    return next(block.start for block in headings if block.text.startswith(marker))


def _add_tables(
    result: ParsedTaskList,
    document: ParsedDocument,
    rows_by_table: Mapping[int, list[SourceTask] | None],
) -> None:
    """Add the tasks in the tables of `document`, and report the blocks that have none."""
    listed_titles = {task.title for task in result.tasks}
    for block in document.blocks:
        rows = rows_by_table.get(block.start)
        if rows is None:
            result.skipped += list_unread_blocks([block])
            continue
        refuse_unread_dependencies(rows, "use the columns ID and `Depends on`")
        for task in rows:
            text = document.lines[task.line - 1].strip()
            if not task.title or is_placeholder(task.title):
                result.skipped.append(UnimportedPart(task.line, text, PLACEHOLDER_REASON))
            elif task.title in listed_titles and not task.id:
                result.skipped.append(
                    UnimportedPart(
                        task.line,
                        text,
                        "A table row with the same title as a list item would be a duplicate, so "
                        "only the list item is used.",
                    )
                )
            else:
                result.tasks.append(task)
    result.tasks.sort(key=lambda task: task.line)


def _is_checklist(
    document: ParsedDocument, entries: Sequence[tuple[TaskEntry, SourceTask]]
) -> bool:
    """Return whether a file has an open checkbox, or a list that consists of ticked ones."""
    boxes = [(entry, task) for entry, task in entries if has_checkbox(entry.item.text)]
    plain_lists = {entry.block_start for entry, _ in entries if entry.is_plain}
    has_open_box = any(task.status in {"open", "blocked"} and not task.problem for _, task in boxes)
    return has_open_box or any(
        entry.section == "open"
        and entry.block_start not in plain_lists
        and has_checkbox(document.lines[entry.item.start])  # A check mark is not a checkbox.
        for entry, _ in boxes
    )


def _refuse_fields(tasks: Sequence[SourceTask], plain_lines: Collection[int]) -> None:
    """Raise `invalid` if the plain bullets repeat fields such as `Status:` and `Owner:`."""
    names = [(parse_field_name(task.title), task) for task in tasks if task.line in plain_lines]
    counts = Counter(name for name, _ in names if name in FIELD_NAMES)
    fields = [task for name, task in names if counts[name] > 1]
    if len(fields) * 3 > len(tasks) and (counts["status"] > 1 or len(counts) > 1):
        raise build_format_error(
            "it has bullets that look like fields of a task, such as `Status:` or `Owner:` (the "
            f"first is on line {fields[0].line}), and waggle cannot tell which task they belong to",
            "Indent each field below the bullet of its task, or give each task a heading.",
        )


def _read_entry(document: ParsedDocument, entry: TaskEntry) -> SourceTask:
    try:
        line = parse_line(entry.item.text)
    except LineError as error:
        # With its number, the lines that depend on it are not imported as if it were done.
        numbers = list_seq_numbers(entry.item.text)
        return SourceTask(
            line=entry.number,
            id=numbers[0] if numbers else "",
            title=entry.item.text,
            problem=str(error),
            is_unparsed=True,
        )
    state = entry.section_state if line.state == "open" else line.state
    is_struck_out = line.title.startswith("~~") and line.title.endswith("~~")
    if state == "open" and is_struck_out and has_checkbox(entry.item.text):
        state = "dropped"
    details = document.get_item_notes(entry.item)
    if state == "open" and entry.is_plain and parse_stated_status(details)[0] == "done":
        state = "done"
    status = STATUS_BY_STATE[state]
    # What is blocked or on hold is still needed, so unlike a cancelled item it holds up others.
    if line.state == "open" and not is_struck_out and state != "done":
        status = STATUS_BY_SECTION.get(entry.section, status)
    return SourceTask(
        line=entry.number,
        id=line.seq,
        number=select_lasting_number(line.seq),
        title=line.title,
        details=details,
        status=status,
        priority=line.priority,
        labels=line.labels,
        depends=line.depends,
        agent=line.agent,
        tests=line.tests,
        wants_answer=line.wants_answer,
        attempts=line.attempts,
        lead=line.lead,
        check=line.check,
        schema=line.schema,
        wants_reasoning=line.wants_reasoning,
        vote_on=line.vote_on,
        problem=LOOKS_DONE_REASON if state == "open" and looks_done(line, entry.item.text) else "",
    )
