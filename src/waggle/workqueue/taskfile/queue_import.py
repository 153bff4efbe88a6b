"""Turns the edits in a file that waggle rendered into log entries.

Each entry supersedes only what the rendered file showed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, Literal

from msgspec import structs

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_count, format_truncated_list, shorten_id
from waggle.core.log.format.entry import Body
from waggle.core.log.format.line import validate_name
from waggle.core.log.space import Draft
from waggle.core.state import prompts, tasks
from waggle.core.state.dependency_gaps import fit_names
from waggle.core.state.prompts import NOTES_SEPARATOR
from waggle.core.state.task_entries import DEFAULT_PRIORITY, SUPERSEDED_MAX, TaskEdit, TaskRemove
from waggle.core.votes import candidates
from waggle.workqueue.taskfile.diff import EditedLine, NewLine, QueueEdits
from waggle.workqueue.taskfile.document import TaskEntry
from waggle.workqueue.taskfile.formats.checklist import (
    NO_CHECKBOX_REASON,
    NOTES_HEADING_REASON,
    PLACEHOLDER_REASON,
    list_unread_blocks,
)
from waggle.workqueue.taskfile.formats.model import UnimportedPart, build_file_id
from waggle.workqueue.taskfile.import_keys import read_import_keys
from waggle.workqueue.taskfile.item_warnings import explain_doubtful_item
from waggle.workqueue.taskfile.line import QueueLine, has_near_miss, select_lasting_number
from waggle.workqueue.taskfile.line_keys import build_line_key, build_title_key
from waggle.workqueue.taskfile.matching import digest_text
from waggle.workqueue.taskfile.queue_file import QueueFile
from waggle.workqueue.taskfile.term_tags import (
    HIDDEN_CHECK,
    HIDDEN_CHECK_REASON,
    TermResolver,
    apply_tagged_terms,
    describe_misplaced_term,
    require_voted_fields,
)
from waggle.workqueue.taskfile.writer import (
    BATCH_SIZE,
    EntryWriter,
    ImportOutcome,
    PlannedChange,
    catch_line_errors,
    describe_unknown_dependency,
)


def resolve_new_terms(changes: QueueEdits, resolve_terms: TermResolver) -> QueueEdits:
    """Return `changes` with the checks and schemas of new lines resolved, or the lines refused."""
    adds = []
    refused = list(changes.refused)
    for new_line in changes.adds:
        if new_line.line.check == HIDDEN_CHECK:
            refused.append(
                UnimportedPart(new_line.number, new_line.source_text, HIDDEN_CHECK_REASON)
            )
            continue
        with catch_line_errors(refused, new_line.number, new_line.source_text):
            check, schema = resolve_terms(new_line.line.check, new_line.line.schema)
            line = structs.replace(new_line.line, check=check, schema=schema)
            require_voted_fields(line)
            adds.append(structs.replace(new_line, line=line))
    return structs.replace(changes, adds=tuple(adds), refused=tuple(refused))


def _start_outcome(existing: QueueFile, changes: QueueEdits) -> ImportOutcome:
    notes = []
    if prose := existing.layout.prose_lines:
        notes.append(
            f"Ignored {format_count(len(prose), 'line')} of text without bullets (line "
            f"{format_truncated_list(list(map(str, prose)), 10)}). To make a line a task, "
            "start it with `- [ ]`."
        )
    questions = [new for new in changes.adds if new.line.wants_answer]
    notes += filter(
        None, (describe_misplaced_term(new.number, new.line.title) for new in questions)
    )
    edited = {edit.number for edit in changes.edits}
    for entry in existing.layout.entries:
        is_unchanged = entry.number in changes.task_by_line and entry.number not in edited
        if is_unchanged and has_near_miss(entry.item.text):
            notes.append(
                f"Line {entry.number} has text that looks like a tag, but it is part of the "
                "task's title and has no effect. If you meant a tag, write it before the title "
                "and without a backslash, as in [depends:1]."
            )
    skipped = list_unread_blocks(existing.layout.blocks)
    for note in changes.notes:
        if note.is_placeholder:
            reason = PLACEHOLDER_REASON
        elif note.is_under_notes:
            reason = NOTES_HEADING_REASON
        else:
            reason = NO_CHECKBOX_REASON
        skipped.append(UnimportedPart(note.number, note.item.text, reason))
    return ImportOutcome(
        format="queue",
        refused=list(changes.refused),
        skipped=skipped,
        notes=notes,
        task_by_line=dict(changes.task_by_line),
    )


def preview_queue_edits(existing: QueueFile, changes: QueueEdits) -> ImportOutcome:
    """Return the outcome of a dry run."""
    outcome = _start_outcome(existing, changes)
    outcome.planned = [
        *(_describe_line("add", new.line, new.number) for new in changes.adds),
        *(_describe_line("edit", edit.line, edit.number, edit.fields) for edit in changes.edits),
        *(_describe_line("remove", row.line, 0) for row in changes.removals),
    ]
    return outcome


def _describe_line(
    action: Literal["add", "edit", "remove"],
    line: QueueLine,
    number: int,
    fields: Sequence[str] = (),
) -> PlannedChange:
    is_new_work = line.state == "open" and (action == "add" or "title" in fields)
    return PlannedChange(
        action=action,
        title=line.title,
        state=line.state,
        name=line.seq or f"line {number}",
        depends=list(line.depends),
        fields=list(fields),
        warning=explain_doubtful_item(line.title, labels=line.labels) if is_new_work else "",
    )


class QueueImporter:
    """Writes one import's entries, with idempotency keys derived from the file."""

    def __init__(self, writer: EntryWriter, existing: QueueFile, changes: QueueEdits) -> None:
        self.writer = writer
        self.existing = existing
        self.changes = changes
        self.outcome = _start_outcome(existing, changes)
        self.tasks = dict(existing.snapshot.numbers)
        """The task for each number."""
        self._occurrences: Counter[str] = Counter()
        self._title_keys: set[str] = set()
        self._imported_elsewhere = self._find_imported_elsewhere() if changes.adds else {}
        self._pending: list[tuple[NewLine, Draft, str]] = []
        """New lines whose tasks have not been appended yet."""

    def apply_edits(self) -> ImportOutcome:
        """Append the entries. A rejected entry marks its line as not imported."""
        for new_line in self.changes.adds:
            with catch_line_errors(self.outcome.refused, new_line.number, new_line.source_text):
                self._add_task(new_line)
        self._flush_pending()
        for edit in self.changes.edits:
            self.outcome.edited.append(edit.row.task)
            with catch_line_errors(self.outcome.refused, edit.number, edit.source_text):
                self._edit_task(edit)
        for row in self.changes.removals:
            self._append_entry(
                TaskRemove(task=row.task, over=row.edits[:SUPERSEDED_MAX]), f"remove {row.task}"
            )
            self.outcome.removed.append(row.task)
        self._append_notes_to_prompts()
        self.outcome.edited = list(dict.fromkeys(self.outcome.edited))
        return self.outcome

    def _append_notes_to_prompts(self) -> None:
        """Add the notes below each task's line to the task's prompt."""
        parsed, lines = self.existing.layout, self.outcome.task_by_line
        db = self.writer.space.refresh_view()
        tasks_by_id = {item.id: item for item in tasks.list_tasks_by_id(db, lines.values())}
        new_ids, updates = set(self.outcome.added), list[tuple[TaskEntry, str, Draft]]()
        for entry in parsed.entries:
            task = tasks_by_id.get(lines.get(entry.number, ""))
            if task is None or not (task.state == "open" or candidates.exist_for_task(db, task.id)):
                continue
            prompt, notes = task.body.prompt, parsed.get_item_notes(entry.item)
            full_prompt = f"{task.body.title}{NOTES_SEPARATOR}{notes}" if notes else ""
            stored_prompt = prompts.truncate_for_entry(full_prompt)
            has_own_prompt = bool(prompt) and NOTES_SEPARATOR not in prompt
            if stored_prompt == prompt or has_own_prompt:
                continue
            over = tuple(item.id for item in tasks.read_task_fields(db, task.id)["prompt"].heads)
            body = TaskEdit(task=task.id, over=over, prompt=stored_prompt)
            key = self._build_idempotency_key(f"tell {task.id} {digest_text(full_prompt)}")
            draft = Draft(body=body, key=key, content=prompts.build_prompt_attachment(full_prompt))
            updates.append((entry, task.id, draft))
        results = self.writer.append_each([draft for *_, draft in updates])
        for (entry, task_id, _), result in zip(updates, results, strict=True):
            if isinstance(result, WaggleError):
                self.outcome.refused.append(
                    UnimportedPart(entry.number, entry.item.text, result.message)
                )
            else:
                self.outcome.edited += [] if task_id in new_ids else [task_id]

    def _find_imported_elsewhere(self) -> dict[str, str]:
        """Return the tasks that other devices created by importing the same file."""
        space, key_prefix = self.writer.space, self._build_idempotency_key("add ")
        lines = read_import_keys(space, space.updater.get_log_ends().keys() - {space.replica})
        return {
            key.removeprefix(key_prefix): task
            for task, key in lines.items()
            if key.startswith(key_prefix)
        }

    def _append_entry(self, body: Body, key_suffix: str) -> None:
        self.writer.append(body, self._build_idempotency_key(key_suffix))

    def _build_idempotency_key(self, key_suffix: str) -> str:
        return f"page {self.existing.key} {key_suffix}"

    def _resolve_dependencies(self, line: QueueLine) -> tuple[str, ...]:
        """Return the tasks that `line` depends on; raise `not_found` if one was refused."""
        try:
            return tuple(self.tasks[number] for number in line.depends)
        except KeyError as error:
            raise WaggleError(
                "not_found",
                f"it depends on the line with [seq:{error.args[0]}], which was not imported",
                "Fix that line.",
            ) from error

    def _add_task(self, new_line: NewLine) -> None:
        line, source_text = new_line.line, new_line.source_text
        if line.depends and any(other.line.seq in line.depends for other, *_ in self._pending):
            self._flush_pending()
        self._occurrences[source_text] += 1
        key_suffix = f"{digest_text(source_text)} {self._occurrences[source_text]}"
        title_key = ""
        if line.agent:
            title_key = build_title_key(self.existing.key, line.title, self._title_keys)
            self._title_keys.add(title_key)
        if key_suffix in self._imported_elsewhere:
            task = self._imported_elsewhere[key_suffix]
            self.tasks[line.seq] = self.outcome.task_by_line[new_line.number] = task
            return
        body = structs.replace(
            apply_tagged_terms(self.writer.build_template(line.tests, line.wants_answer), line),
            title=line.title,
            file_seq=select_lasting_number(line.seq),
            file_id=build_file_id("markdown", line.seq),
            depends=self._resolve_dependencies(line),
            unknown_depends=fit_names(new_line.unknown_dependencies),
            priority=DEFAULT_PRIORITY if line.priority is None else line.priority,
            labels=line.labels,
            line_key=build_line_key(self.existing.key, key_suffix),
            title_key=title_key,
            assignee=line.agent and validate_name("agent name", line.agent),
        )
        draft = Draft(body=body, key=self._build_idempotency_key(f"add {key_suffix}"))
        self._pending.append((new_line, draft, key_suffix))
        if (
            line.agent
            or new_line.unknown_dependencies
            or line.state != "open"
            or len(self._pending) == BATCH_SIZE
        ):
            self._flush_pending()

    def _flush_pending(self) -> None:
        """Append the pending tasks together, or one by one if any is refused."""
        pending, self._pending = self._pending, []
        results = self.writer.append_each([draft for _, draft, _ in pending])
        for (new_line, _, key_suffix), result in zip(pending, results, strict=True):
            with catch_line_errors(self.outcome.refused, new_line.number, new_line.source_text):
                if isinstance(result, WaggleError):
                    raise result
                self._append_state_note_and_claim(new_line, result.id, key_suffix)

    def _append_state_note_and_claim(self, new_line: NewLine, task: str, key_suffix: str) -> None:
        """Append the state, note and claim that a new line specifies for its task."""
        line = new_line.line
        self.tasks[line.seq] = self.outcome.task_by_line[new_line.number] = task
        self.outcome.added.append(task)
        fields: dict[str, Any] = {} if line.state == "open" else {"state": line.state}
        if new_line.unknown_dependencies:
            numbers = ", ".join(new_line.unknown_dependencies)
            fields["note"] = f"imported with [depends:{numbers}], which matched no line in the file"
            self.outcome.notes.append(
                f"The task on line {new_line.number} depends on {numbers}, but no line has that "
                f"number. {describe_unknown_dependency(line.agent)} This is also recorded in the "
                f"note of task {shorten_id(task)}."
            )
        if fields:
            self._append_entry(TaskEdit(task=task, over=(task,), **fields), f"state {key_suffix}")
        if line.agent:
            self._claim_task(task, line.agent, (), key_suffix)

    def _edit_task(self, edit: EditedLine) -> None:
        row, line, key_suffix = (
            edit.row,
            edit.line,
            f"{edit.row.task} {digest_text(edit.source_text)}",
        )
        line_values: dict[str, Any] = {
            "title": line.title,
            "depends": self._resolve_dependencies(line) if "depends" in edit.fields else (),
            "priority": DEFAULT_PRIORITY if line.priority is None else line.priority,
            "labels": line.labels,
            "state": line.state,
        }
        values = {name: line_values[name] for name in edit.fields if name in line_values}
        if values:
            seen = dict.fromkeys(write_id for name in values for write_id in row.seen[name])
            body = TaskEdit(task=row.task, over=tuple(seen)[:SUPERSEDED_MAX], **values)
            self._append_entry(body, f"edit {key_suffix}")
        if "agent" not in edit.fields:
            return
        if line.agent:
            self._claim_task(row.task, line.agent, tuple(row.claims), key_suffix)
        else:
            self.writer.release_claims(
                row.claims, self._build_idempotency_key("release"), key_suffix
            )
        if line.agent != row.assignee:
            over = row.seen.get("assignee", (row.task,))[:SUPERSEDED_MAX]
            body = TaskEdit(task=row.task, over=over, assignee=line.agent)
            self._append_entry(body, f"assignee {key_suffix}")

    def _claim_task(self, task: str, agent: str, over: tuple[str, ...], key_suffix: str) -> None:
        self.writer.claim_task(
            task, agent, over, self._build_idempotency_key(f"claim {key_suffix}")
        )
