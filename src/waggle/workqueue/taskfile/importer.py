"""Imports a task file of any format, or previews the import."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from itertools import chain

from msgspec import Struct, field

from waggle.base.errors import WaggleError
from waggle.base.utils.text import end_sentence, format_count
from waggle.core.log.space import LocalSpace
from waggle.core.state import tasks
from waggle.core.state.task_entries import State
from waggle.workqueue.taskfile import header
from waggle.workqueue.taskfile.diff import diff_against_snapshot
from waggle.workqueue.taskfile.document import parse_document
from waggle.workqueue.taskfile.file_errors import TaskFileError
from waggle.workqueue.taskfile.formats.checklist import PLACEHOLDER_REASON
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, build_format_error
from waggle.workqueue.taskfile.history import (
    ImportedTask,
    ImportHistory,
    list_whole_titles,
    read_body_values,
    read_import_history,
)
from waggle.workqueue.taskfile.list_import import ListImporter
from waggle.workqueue.taskfile.list_plan import ListPlan, plan_import, preview_plan
from waggle.workqueue.taskfile.matching import (
    digest_text,
    find_known_issues,
    find_moved_list,
    has_same_fixed_tags,
    match_items,
)
from waggle.workqueue.taskfile.queue_file import (
    QueueFile,
    parse_queue_file,
    render_queue_and_save_snapshot,
)
from waggle.workqueue.taskfile.queue_import import (
    QueueImporter,
    preview_queue_edits,
    resolve_new_terms,
)
from waggle.workqueue.taskfile.rows import get_task_number
from waggle.workqueue.taskfile.snapshot import QueueSnapshot
from waggle.workqueue.taskfile.source import Source, load_source
from waggle.workqueue.taskfile.tag_spellings import iter_tags
from waggle.workqueue.taskfile.term_tags import TermResolver, require_voted_fields
from waggle.workqueue.taskfile.titles import CONTINUATION_LINE
from waggle.workqueue.taskfile.writer import LINE_ERRORS, EntryWriter, ImportOutcome


class ImportOptions(Struct, frozen=True, kw_only=True):
    """How to read a file and what to do with it."""

    dry_run: bool = False
    rewrite: bool = False
    """Whether to write task numbers into a Markdown list, and keep it up to date from then on."""
    with_optional: bool = False
    tag: str | None = None
    statuses: Mapping[str, State] = field(default_factory=dict)
    is_new_list: bool = False
    """Whether the file is known not to be a copy of one that was imported before."""


class ImportDestination(Struct, frozen=True, kw_only=True):
    """The repository to import into. Its store is created only once there is something to write."""

    work_tree: str | None
    has_store: bool
    open_space: Callable[[], LocalSpace]
    open_writer: Callable[[], EntryWriter]
    resolve_terms: TermResolver


def import_task_file(
    path: str, destination: ImportDestination, options: ImportOptions
) -> ImportOutcome:
    """Import `path`. A file that waggle did not render is rewritten only on request."""
    try:
        source = load_source(path)
        if source.is_rendered:
            outcome = _import_rendered_file(source, destination, options)
        else:
            outcome = _import_foreign_file(source, destination, options)
    except TaskFileError as error:
        raise error.add_path(path) from error
    for omissions in (outcome.refused, outcome.skipped):
        omissions.sort(key=lambda omission: omission.line)
    return outcome


def _import_rendered_file(
    source: Source, destination: ImportDestination, options: ImportOptions
) -> ImportOutcome:
    rendered = header.parse_rendered_file(source.text)
    if rendered is not None and rendered.name != "queue":
        raise build_format_error(
            f"it is the list of {rendered.name} that `waggle render` wrote",
            "Of the files that `waggle render` writes, only QUEUE.md can be imported.",
        )
    writer = None if options.dry_run else destination.open_writer()
    existing = parse_queue_file(destination.open_space(), source.path, source.text)
    assert existing is not None  # noqa: S101 - it has the header of a queue
    changes = diff_against_snapshot(existing.snapshot, existing.layout)
    changes = resolve_new_terms(changes, destination.resolve_terms)
    if writer is None:
        return preview_queue_edits(existing, changes)
    outcome = QueueImporter(writer, existing, changes).apply_edits()
    _rewrite_file(writer.space, existing, outcome)
    return outcome


def _rewrite_file(space: LocalSpace, existing: QueueFile, outcome: ImportOutcome) -> None:
    """Bring the file up to date, unless it was edited in the meantime."""
    outcome.rewritten = header.read_text_file(existing.path) == existing.text
    outcome.was_edited = not outcome.rewritten
    if outcome.rewritten:
        text = render_queue_and_save_snapshot(
            space, existing, outcome.task_by_line, outcome.refused
        )
        header.write_if_changed(existing.path, text)
    else:
        outcome.notes.append(
            "The file was edited during the import, so waggle did not update it, and may have "
            "missed that edit. Run `waggle import` on the file again."
        )


def _import_foreign_file(
    source: Source, destination: ImportDestination, options: ImportOptions
) -> ImportOutcome:
    # Read the file before the logs, so that an unreadable file is refused quickly.
    task_list = source.read_tasks(options.tag, ())
    _check_options_apply(task_list, options)
    space = destination.open_space() if destination.has_store else None
    history = read_import_history(space) if space else ImportHistory()
    location, origin = _locate_file(source.path, destination.work_tree)
    name = digest_text(
        f"{task_list.format}\n{task_list.scope}"
        if task_list.is_export
        else f"file\n{task_list.scope}\n{location}"
    )
    records: Sequence[ImportedTask] = history.sources.get(name, [])
    titles: set[str] = set()
    if space and not task_list.is_export and CONTINUATION_LINE.search(source.text):
        titles = list_whole_titles(space, records or chain(*history.sources.values()))
    has_omissions = task_list.skipped or task_list.unread
    if titles or (records and task_list.format == "markdown" and has_omissions):
        own_titles = {record.values.title for record in records}
        task_list = source.read_tasks(options.tag, own_titles, titles)
    _resolve_item_terms(task_list, destination.resolve_terms)
    if space and not (records or options.is_new_list):
        records = _find_tasks_from_elsewhere(space, task_list, history)
    if not (task_list.tasks or task_list.is_export or records):
        _refuse_skipped_parts(task_list)
    if task_list.is_export:
        records = [*records, *find_known_issues(task_list, records, history.sources.values())]
    plan = plan_import(
        task_list,
        records,
        origin=origin,
        statuses=options.statuses,
        with_optional=options.with_optional,
        keeps_items=options.rewrite,
    )
    if options.rewrite:
        _check_renumbering_is_safe(source, plan)
    if options.dry_run:
        return preview_plan(plan)
    writer = destination.open_writer()
    outcome = ListImporter(writer, plan, name, history).apply_plan()
    if options.is_new_list:  # A retried command reports the tasks of its first attempt.
        outcome.added = list(outcome.task_by_line.values())
    if options.rewrite:
        snapshot = QueueSnapshot(rows=(), numbers={})
        layout = parse_document(source.text, titles=titles)
        existing = QueueFile(
            path=source.path, text=source.text, key="", snapshot=snapshot, layout=layout
        )
        _rewrite_file(writer.space, existing, outcome)
    return outcome


def _refuse_skipped_parts(task_list: ParsedTaskList) -> None:
    """Report what was skipped in a file without any task as not imported, unless it is empty."""
    parts = [part for part in task_list.skipped if part.reason != PLACEHOLDER_REASON]
    if parts and len(parts) == len(task_list.skipped):
        task_list.unread += parts
        task_list.skipped = []


def _resolve_item_terms(task_list: ParsedTaskList, resolve_terms: TermResolver) -> None:
    """Give each item its check and schema as a task stores them, or else its `problem`."""
    for item in task_list.tasks:
        try:
            item.check, item.schema = resolve_terms(item.check, item.schema)
            require_voted_fields(item)
        except LINE_ERRORS as error:
            item.problem = item.problem or error.message


def _locate_file(path: str, work_tree: str | None) -> tuple[str, str]:
    """Return the path that identifies a file in every clone, and the name to show to agents."""
    path = os.path.realpath(path)
    relative = os.path.relpath(path, os.path.realpath(work_tree)) if work_tree else os.pardir
    if relative.split(os.sep)[0] == os.pardir:
        return path, os.path.basename(path)
    return relative, relative


def _find_tasks_from_elsewhere(
    space: LocalSpace, task_list: ParsedTaskList, history: ImportHistory
) -> list[ImportedTask]:
    """Return the tasks of a file that was moved or copied, or that lost waggle's header."""
    records = list(find_moved_list(task_list, history.sources.values()))
    numbered = {(item.id.partition("@")[0], item.title) for item in task_list.tasks if item.id}
    if not records and numbered and task_list.format == "markdown":
        records = [
            ImportedTask(task=task, values=read_body_values(task.body), last_entry=task.id)
            for task in tasks.list_visible_tasks(space.refresh_view())
            if (get_task_number(task), task.body.title) in numbered
        ]
    # Tasks that only the other file has must not be removed.
    records = [
        record
        for index, record in match_items(task_list, records).items()
        if has_same_fixed_tags(task_list.tasks[index], record)
    ]
    if records:
        count = format_count(len(records), "task")
        task_list.notes.append(
            f"waggle recognized {count} in this file from an earlier import, for example under "
            "another file name, and adds no duplicates."
        )
    return records


def _check_options_apply(task_list: ParsedTaskList, options: ImportOptions) -> None:
    if options.rewrite and task_list.format != "markdown":
        raise WaggleError(
            "usage",
            "nothing was changed, because --rewrite works only on plain Markdown lists, and "
            f"would damage this {task_list.format} file",
            "Import the file without --rewrite. If you edit it later, import it again to apply "
            "the edits.",
        )
    if options.tag and task_list.format != "task-master":
        raise WaggleError(
            "usage",
            "nothing was changed, because --tag applies only to Task Master files, and this file "
            "is not one",
            "Import it without --tag.",
        )


def _check_renumbering_is_safe(source: Source, plan: ListPlan) -> None:
    """Raise `invalid` if a refused line uses numbers that the import is about to replace."""
    lines = source.text.split("\n")
    for refusal in plan.outcome.refused:
        text = lines[refusal.line - 1]
        # A tag that was not understood may be a dependency.
        has_numbers = any(
            tag.name in {"seq", "depends"} or (not tag.name and re.search(r"\d", tag.value))
            for tag in iter_tags(text)
        )
        if has_numbers or re.search(r"\[\s*(seq|depends)\s*:", text, re.IGNORECASE):
            raise WaggleError(
                "invalid",
                f"nothing was changed, because line {refusal.line} of {source.path} cannot be "
                f"imported: {end_sentence(refusal.reason)} That line refers to task numbers, "
                "which --rewrite is about to replace",
                "Fix that line, and run the command again.",
            )
