"""Chooses the reader for a file from its content and its name."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Sequence

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_count, format_truncated_list, sanitize_line
from waggle.workqueue.taskfile.document import ParsedDocument, parse_document
from waggle.workqueue.taskfile.formats import (
    backlog,
    beads,
    checklist,
    github,
    heading_plan,
    json_values,
    lookalikes,
    markdown_list,
    numbered_plan,
    ralph,
    spec_kit,
    task_master,
    tracker_csv,
)
from waggle.workqueue.taskfile.formats.json_values import Record
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, build_format_error
from waggle.workqueue.taskfile.limits import JSON_VALUES_MAX, TASKS_MAX, check_limit
from waggle.workqueue.taskfile.markdown import Block

_JSON_SUFFIXES = frozenset({".json", ".jsonl", ".ndjson"})
_TABLE_SUFFIXES = frozenset({".csv", ".tsv"})
_UNSUPPORTED_SUFFIXES = frozenset({".yaml", ".yml", ".toml", ".xml", ".html", ".htm", ".rtf"})
_JSON_START = re.compile(r'\s*+(?:\[\s*+)?\{\s*+"')
_JSON_LINES_START = re.compile(r"\s*+\{[^\n]*\}[ \t]*\n\s*+[{<]")


def is_markdown(name: str, text: str) -> bool:
    """Return whether the file `name` is to be read as Markdown rather than as data."""
    suffix = _get_suffix(name)
    if suffix in _JSON_SUFFIXES | _TABLE_SUFFIXES | _UNSUPPORTED_SUFFIXES:
        return False
    if _JSON_START.match(text):
        return False
    return suffix in {".md", ".markdown"} or tracker_csv.find_header(text, ",;\t") is None


def read_task_list(
    name: str,
    text: str,
    *,
    tag: str | None = None,
    known_titles: Collection[str] = (),
    all_titles: Collection[str] = (),
) -> ParsedTaskList:
    """Read the file `name`, whose `text` has Unix line ends; raise `invalid` or `limit`.

    `tag` selects a Task Master tag. `known_titles` are the tasks of earlier imports of the file.
    An item that has one of `all_titles` keeps it, however its lines are broken.
    """
    suffix = _get_suffix(name)
    if not text or text.isspace():
        raise build_format_error("it is empty")
    if suffix in _UNSUPPORTED_SUFFIXES:
        raise build_format_error(f"waggle does not read {suffix} files")
    if is_markdown(name, text):
        return _read_markdown(name, text, known_titles, all_titles)
    if suffix in _JSON_SUFFIXES or _JSON_START.match(text):
        return _read_json(text, tag)
    header = tracker_csv.find_header(text)
    if header is None:
        raise build_format_error(
            "waggle read it as CSV, but found no header row with both a Summary or Title column "
            "and a Status or Issue key column; " + _describe_first_line(text),
            "Export the issues from Jira or Linear in English, or rename the columns.",
        )
    return tracker_csv.read_tracker_csv(text, header)


def _get_suffix(name: str) -> str:
    return os.path.splitext(name)[1].lower()


def _describe_first_line(text: str) -> str:
    start = len(text) - len(text.lstrip())
    excerpt = sanitize_line(text[start : start + 100].partition("\n")[0].strip(), 60)
    number = text.count("\n", 0, start) + 1
    return f"line {number} is {excerpt!r}"


def _read_markdown(
    name: str, text: str, known_titles: Collection[str], all_titles: Collection[str]
) -> ParsedTaskList:
    if backlog.is_backlog_task(text):
        return backlog.read_backlog({name: text})
    document = parse_document(text, titles=all_titles)
    sections = heading_plan.list_sections(document.lines, document.blocks)
    result = _read_plan(name, document, sections)
    if result is None:
        result = _read_list(text, document, known_titles)
        numbers = document.prose_lines
    else:
        checklist.refuse_unread_dependencies(result.tasks, "write `depends on ID` in its text")
        unread = _list_blocks_outside_tasks(document, result, sections)
        result.skipped += checklist.list_unread_blocks(unread)
        prose = [block for block in unread if block.kind == "text"]
        numbers = [index + 1 for block in prose for index in range(block.start, block.stop)]
    lookalikes.add_lookalikes(result, document, sections)
    if numbers:
        result.notes.append(
            f"Ignored {format_count(len(numbers), 'line')} of plain text outside the tasks (line "
            f"{format_truncated_list(list(map(str, numbers)), 10)}). To make a line a task, "
            "write it like the file's other tasks."
        )
    heading_plan.mark_sections(result.tasks, sections)
    return result


def _list_blocks_outside_tasks(
    document: ParsedDocument, plan: ParsedTaskList, sections: Sequence[heading_plan.PlanSection]
) -> list[Block]:
    """Return the blocks of `document` that are not below a heading that is a task of `plan`."""
    task_lines = {task.line for task in plan.tasks}
    covered: set[int] = set()
    for section in sections:
        if section.start + 1 in task_lines:
            covered.update(range(section.start, section.stop))
    return [block for block in document.blocks if block.start not in covered]


def _read_plan(
    name: str, document: ParsedDocument, sections: Sequence[heading_plan.PlanSection]
) -> ParsedTaskList | None:
    if any(entry.has_exact_tags for entry in document.entries):
        return None
    items = checklist.list_items(document.blocks)
    has_tables = any(block.kind == "table" for block in document.blocks)
    return (
        spec_kit.read_spec_kit(document.lines, sections, items)
        or numbered_plan.read_numbered_plan(document.lines, items, name)
        or heading_plan.read_heading_plan(sections, items, has_tables=has_tables)
    )


def _read_list(
    text: str, document: ParsedDocument, known_titles: Collection[str]
) -> ParsedTaskList:
    result = markdown_list.read_markdown_list(document, known_titles)
    has_rows = len(result.tasks) > len(document.entries)
    if not has_rows and all(entry.is_unmarked for entry in document.entries):
        raise build_format_error(
            f"no line starts like a task; {_describe_first_line(text)}",
            "Start each task with `- `, or put the tasks in a table with the columns Task and "
            "Status. To get a file that you can fill in, run `waggle render DIR`.",
        )
    return result


def _read_json(text: str, tag: str | None) -> ParsedTaskList:
    # Decoding could otherwise take too much memory.
    check_limit(sum(map(text.count, ",[{")), JSON_VALUES_MAX, "commas and brackets")
    if _JSON_LINES_START.match(text):
        return _read_issues(_decode_json_lines(text))
    document = json_values.decode_json(text)
    result = ralph.read_ralph(document)
    if result is None and isinstance(document, dict):
        result = task_master.read_task_master(document, tag)
    if result is not None:
        if result.format == "task-master" and isinstance(document, dict):
            document = task_master.omit_other_tags(document, result.scope)
        result.unread += lookalikes.list_unread_records(document, result.tasks)
        return result
    values = [document] if isinstance(document, dict) else document
    return _read_issues([(0, record) for record in json_values.get_records(values, "its content")])


def _decode_json_lines(text: str) -> list[tuple[int, Record]]:
    check_limit(text.count("\n"), TASKS_MAX, "lines")
    records: list[tuple[int, Record]] = []
    for number, line in enumerate(text.split("\n"), 1):
        if line.strip():
            value = json_values.decode_json(line, number)
            if not isinstance(value, dict):
                raise build_format_error(f"line {number} is not a JSON object")
            records.append((number, value))
    return records


def _read_issues(records: list[tuple[int, Record]]) -> ParsedTaskList:
    if not records:  # `gh issue list` found no issues.
        return ParsedTaskList(format="github", tasks=[], is_export=True)
    result = github.read_github([record for _, record in records]) or beads.read_beads(records)
    if result is None:
        raise _build_unknown_json_error(records[0][1])
    return result


def _build_unknown_json_error(record: Record) -> WaggleError:
    fields = f"the fields {format_truncated_list(record, 8)}" if record else "no fields"
    return build_format_error(
        f"it is JSON with {fields}, which is not a Task Master, Ralph, Beads or GitHub list",
        "For GitHub, save the output of `gh issue list --json number,title,body,state,labels,url`.",
    )
