"""The `import` command, which turns edits to QUEUE.md into log entries.

Each entry supersedes only what the rendered file showed.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import blake2b
from typing import Annotated, Any

import msgspec

from waggle.agents import prompts
from waggle.commands.context import Context, Durable
from waggle.commands.device.init import ensure_store
from waggle.commands.operation import arg, operation, opt
from waggle.commands.taskfile.render import QUEUE_FILE
from waggle.commands.tasks.claims import LEASE_S
from waggle.commands.tasks.edit import TaskAddRequest, build_task_body
from waggle.errors import EXIT_PARTIAL, WaggleError
from waggle.log.entry import Agent, Body
from waggle.log.line import validate_name
from waggle.space import Draft
from waggle.state import tasks
from waggle.state.claims import TaskClaim, TaskRelease
from waggle.state.task_entries import DEFAULT_PRIORITY, SUPERSEDED_MAX, TaskEdit, TaskRemove
from waggle.store.journal import Written
from waggle.taskfile import header
from waggle.taskfile.diff import (
    EditedLine,
    NewLine,
    QueueEdits,
    RefusedLine,
    diff_against_snapshot,
)
from waggle.taskfile.document import ParsedDocument, TaskEntry, parse_document
from waggle.taskfile.import_keys import read_import_keys
from waggle.taskfile.line import QueueLine
from waggle.taskfile.queue_file import (
    QueueFile,
    map_refused_lines_to_reasons,
    parse_queue_file,
    render_queue_and_save_snapshot,
)
from waggle.taskfile.snapshot import QueueSnapshot, RenderedLine
from waggle.utils.model import Model
from waggle.utils.text import format_count, sanitize_line, shorten_id

LINE_ERROR_CODES = frozenset({"invalid", "limit", "held", "not_found", "ambiguous", "not_allowed"})
"""Errors that affect only one line."""
NOTES_SEPARATOR = "\n\nBelow it in the list stands:\n\n"
"""Separates a task's title from its notes in the prompt. Stored prompts are matched on it."""
BATCH_SIZE = 500
"""The number of new tasks written per transaction, since each transaction waits for the disk."""


class NotRead(Model, frozen=True, kw_only=True):
    """A line that was not imported. It stays in the file, with the reason."""

    line: int
    text: str
    reason: str


class Imported(Model, frozen=True, kw_only=True):
    """The outcome of an import."""

    added: list[str]
    """The ids of the new tasks, in the order in which they were added."""
    edited: list[str]
    """The tasks whose lines were changed."""
    removed: list[str]
    """The tasks whose lines were deleted."""
    not_read: list[NotRead]
    rendered: bool
    """Whether the file was re-rendered. It is not if it was edited during the import."""
    notes: list[str] = msgspec.field(default_factory=list)
    """Notes on lines that may have been interpreted unexpectedly."""
    durable: Durable = Durable()


def _format_imported(result: Imported) -> Iterator[str]:
    yield (f"{len(result.added)} added, {len(result.edited)} edited, {len(result.removed)} removed")
    yield from result.notes
    for skipped in result.not_read:
        yield f"line {skipped.line} was not imported: {skipped.reason}"
        yield f"  {sanitize_line(skipped.text, 100)}"
    if result.not_read and result.rendered:
        yield "those lines are still in the file; fix them and import again"
    if not result.rendered:
        yield "the file changed during the import and was not rewritten: import it again"


@operation(
    "import",
    example="waggle import QUEUE.md",
    show=_format_imported,
    writes=True,
    status=lambda result: EXIT_PARTIAL if result.not_read else 0,
)
def import_queue(
    context: Context,
    path: Annotated[
        str, arg("[QUEUE.md]", "the file to import (default: QUEUE.md in the current directory)")
    ] = QUEUE_FILE,
    *,
    test: Annotated[tuple[str, ...], opt("the test command for new tasks", "CMD")] = (),
) -> Imported:
    """Import tasks from QUEUE.md or a Markdown list.

    New lines add tasks, changed lines edit them, and deleted lines remove them. In a file that
    waggle did not generate, each list item becomes a task and gets a number. All other text is left
    unchanged.
    """
    return import_queue_file(context, path, test)


def import_queue_file(
    context: Context, path: str, test: tuple[str, ...], *, strict: bool = True
) -> Imported:
    """Import a queue file. Unless `strict`, invalid lines are not expected to be fixed later."""
    path = os.path.join(context.cwd, path)
    text = header.read_text_file(path)
    if text is None:
        raise WaggleError(
            "not_found",
            f"{path} does not exist",
            "Create one with `waggle render DIR`, then edit DIR/QUEUE.md.",
        )
    ensure_store(context)
    existing = parse_queue_file(context.space, path, text) or _parse_external_task_list(path, text)
    changes = diff_against_snapshot(existing.snapshot, existing.layout)
    if strict and not (existing.snapshot.rows or existing.snapshot.whole):
        _check_renumbering_is_safe(path, changes.refused)
    importer = _QueueImporter(context, existing.key, existing.snapshot.numbers, test)
    importer.apply_edits(changes)
    importer.append_notes_to_prompts(existing.layout, changes.task_by_line)
    key = context.get_stored_idempotency_key()
    if key is not None and importer.last_write is not None:
        context.space.journal.record_idempotency_key(context.space.name, key, importer.last_write)
    refused = sorted([*changes.refused, *importer.refused], key=lambda line: line.number)
    rendered = header.read_text_file(path) == text
    if rendered:
        lines = {**changes.task_by_line, **importer.lines}
        header.write_if_changed(
            path,
            render_queue_and_save_snapshot(
                context.space, existing, lines, map_refused_lines_to_reasons(refused)
            ),
        )
    return Imported(
        added=importer.added,
        edited=list(
            dict.fromkeys([*(edit.row.task for edit in changes.edits), *importer.reprompted])
        ),
        removed=[row.task for row in changes.removals],
        not_read=[
            NotRead(line=line.number, text=line.text, reason=line.reason) for line in refused
        ],
        rendered=rendered,
        notes=[*importer.notes, *_list_import_notes(existing)],
    )


def _parse_external_task_list(path: str, text: str) -> QueueFile:
    """Parse a list that waggle did not generate; raise `invalid` if it has no tasks."""
    rendered = header.parse_rendered_file(text)
    parsed = parse_document(text)
    if rendered is None and any(not entry.is_unmarked for entry in parsed.entries):
        key = f"{header.compute_digest('queue', text)} "
        empty = QueueSnapshot(rows=(), numbers={}, bullets=True, whole=False)
        return QueueFile(path=path, text=text, key=key, snapshot=empty, layout=parsed)
    reason = f"it is waggle's list of {rendered.name}" if rendered else "no line starts like a task"
    first_line = next((number for number, line in enumerate(parsed.lines, 1) if line.strip()), 1)
    excerpt = sanitize_line(parsed.lines[first_line - 1].strip(), 60)
    raise WaggleError(
        "invalid",
        f"{path} is not a task list: {reason}; line {first_line} is {excerpt!r}; nothing was "
        "changed",
        "Start each task with `- `, or generate a file to edit with `waggle render DIR`.",
    )


def _check_renumbering_is_safe(path: str, refused: Sequence[RefusedLine]) -> None:
    """Raise `invalid` if a refused line uses numbers that the import is about to replace."""
    for line in refused:
        if re.search(r"\[\s*(seq|depends)\s*:", line.text, re.IGNORECASE):
            raise WaggleError(
                "invalid",
                f"cannot parse line {line.number} of {path}: {line.reason}; nothing was changed",
                "Fix that line and import again, because all lines are renumbered together.",
            )


def _list_import_notes(existing: QueueFile) -> Iterator[str]:
    if existing.layout.prose_line_count:
        yield (
            f"ignored {format_count(existing.layout.prose_line_count, 'line')} of text without "
            "bullets"
        )


class _QueueImporter:
    """Writes one import's entries, with idempotency keys derived from the file."""

    def __init__(
        self,
        context: Context,
        rendering: str,
        numbers: Mapping[str, str],
        tests: tuple[str, ...] = (),
    ) -> None:
        """Initialize the import of `rendering`. `tests` apply to new lines without their own."""
        self.context = context
        self.rendering = rendering
        self.tests = tests
        self.tasks = dict(numbers)
        """The task for each number."""
        self.lines: dict[int, str] = {}
        """The new task for each line number."""
        self.notes: list[str] = []
        self.added: list[str] = []
        self.reprompted: list[str] = []
        """Existing tasks whose prompts were changed."""
        self.refused: list[RefusedLine] = []
        self.last_write: Written | None = None
        """The most recent write."""
        self._occurrences: Counter[str] = Counter()
        self._imported_elsewhere: Mapping[str, str] = {}
        self._pending: list[tuple[NewLine, Draft, str]] = []
        """New lines whose tasks have not been appended yet."""
        self._pending_numbers: set[str] = set()
        """The numbers of those lines."""

    def apply_edits(self, changes: QueueEdits) -> None:
        """Append entries for `changes`. A rejected entry marks its line as not imported."""
        self._imported_elsewhere = self._find_imported_elsewhere() if changes.adds else {}
        for new_line in changes.adds:
            with self._catch_line_errors(new_line.number, new_line.source_text):
                self._add_task(new_line)
        self._flush_pending()
        for edit in changes.edits:
            with self._catch_line_errors(edit.number, edit.source_text):
                self._edit_task(edit)
        for row in changes.removals:
            self._append_entry(
                TaskRemove(task=row.task, over=row.edits[:SUPERSEDED_MAX]), f"remove {row.task}"
            )

    def append_notes_to_prompts(
        self, parsed: ParsedDocument, task_by_line: Mapping[int, str]
    ) -> None:
        """Add the notes below each task's line to the task's prompt."""
        lines, db = {**task_by_line, **self.lines}, self.context.space.refresh_view()
        tasks_by_id = {item.id: item for item in tasks.list_tasks_by_id(db, lines.values())}
        new_ids, updates = set(self.added), list[tuple[TaskEntry, str, str, Draft]]()
        for entry in parsed.entries:
            task = tasks_by_id.get(lines.get(entry.number, ""))
            if task is None or task.state != "open":
                continue
            prompt, notes = task.body.prompt, parsed.get_item_notes(entry.item)
            full_prompt = f"{task.body.title}{NOTES_SEPARATOR}{notes}" if notes else ""
            stored_prompt = prompts.truncate_for_entry(full_prompt)
            has_own_prompt = bool(prompt) and NOTES_SEPARATOR not in prompt
            if stored_prompt == prompt or has_own_prompt:
                continue
            over = tuple(item.id for item in tasks.read_task_fields(db, task.id)["prompt"].heads)
            body = TaskEdit(task=task.id, over=over, prompt=stored_prompt)
            key = self._build_idempotency_key(f"tell {task.id} {_digest_text(full_prompt)}")
            draft = Draft(body=body, key=key, content=prompts.build_prompt_attachment(full_prompt))
            updates.append((entry, task.id, full_prompt, draft))
        for start in range(0, len(updates), BATCH_SIZE):
            batch = updates[start : start + BATCH_SIZE]
            writes = self._try_append_batch([draft for *_, draft in batch])
            for number, (entry, task_id, full_prompt, draft) in enumerate(batch):
                with self._catch_line_errors(entry.number, entry.item.text):
                    self.last_write = (
                        writes[number]
                        if writes
                        else self.context.space.append(draft, self.context.agent)
                    )
                    prompts.save_oversized_prompt_locally(self.context.space, task_id, full_prompt)
                    self.reprompted += [] if task_id in new_ids else [task_id]

    def _find_imported_elsewhere(self) -> dict[str, str]:
        """Return the tasks that other devices created by importing the same file."""
        space, key_prefix = self.context.space, self._build_idempotency_key("add ")
        lines = read_import_keys(space, space.updater.get_log_ends().keys() - {space.replica})
        return {
            key.removeprefix(key_prefix): task
            for task, key in lines.items()
            if key.startswith(key_prefix)
        }

    @contextmanager
    def _catch_line_errors(self, number: int, source_text: str) -> Iterator[None]:
        try:
            yield
        except WaggleError as error:
            if error.code not in LINE_ERROR_CODES:
                raise
            self.refused.append(RefusedLine(number, source_text, error.message))

    def _append_entry(self, body: Body, key_suffix: str, by: Agent | None = None) -> Written:
        draft = Draft(body=body, key=self._build_idempotency_key(key_suffix))
        self.last_write = self.context.space.append(draft, by or self.context.agent)
        return self.last_write

    def _build_idempotency_key(self, key_suffix: str) -> str:
        return f"page {self.rendering} {key_suffix}"

    def _resolve_dependencies(self, line: QueueLine) -> tuple[str, ...]:
        """Return the tasks that `line` depends on; raise `not_found` if one was refused."""
        try:
            return tuple(self.tasks[number] for number in line.depends)
        except KeyError as error:
            raise WaggleError(
                "not_found",
                f"the line for [depends:{error.args[0]}] was not imported",
                "Fix that line.",
            ) from error

    def _add_task(self, new_line: NewLine) -> None:
        line, source_text = new_line.line, new_line.source_text
        if not self._pending_numbers.isdisjoint(line.depends):
            self._flush_pending()
        self._occurrences[source_text] += 1
        key_suffix = f"{_digest_text(source_text)} {self._occurrences[source_text]}"
        if key_suffix in self._imported_elsewhere:
            self.tasks[line.seq] = self.lines[new_line.number] = self._imported_elsewhere[
                key_suffix
            ]
            return
        request = TaskAddRequest(
            title=line.title,
            test=line.tests or self.tests,
            depends=self._resolve_dependencies(line),
            priority=DEFAULT_PRIORITY if line.priority is None else line.priority,
            label=line.labels,
            assignee=line.agent or None,
        )
        draft = Draft(
            body=build_task_body(self.context, request),
            key=self._build_idempotency_key(f"add {key_suffix}"),
        )
        self._pending.append((new_line, draft, key_suffix))
        self._pending_numbers.add(line.seq)
        if (
            line.agent
            or new_line.unknown_dependencies
            or line.state != "open"
            or len(self._pending) == BATCH_SIZE
        ):
            self._flush_pending()

    def _flush_pending(self) -> None:
        """Append the pending tasks together, or one by one if any is refused."""
        pending, self._pending, self._pending_numbers = self._pending, [], set()
        writes = self._try_append_batch([draft for _, draft, _ in pending])
        for number, (new_line, draft, key_suffix) in enumerate(pending):
            with self._catch_line_errors(new_line.number, new_line.source_text):
                self.last_write = (
                    writes[number]
                    if writes
                    else self.context.space.append(draft, self.context.agent)
                )
                self._append_state_note_and_claim(new_line, self.last_write.id, key_suffix)

    def _try_append_batch(self, drafts: Sequence[Draft]) -> list[Written]:
        """Append `drafts` atomically; return an empty list if any is refused."""
        try:
            return self.context.space.append_all(drafts, self.context.agent) if drafts else []
        except WaggleError as error:
            if error.code not in LINE_ERROR_CODES:
                raise
            return []

    def _append_state_note_and_claim(self, new_line: NewLine, task: str, key_suffix: str) -> None:
        """Append the state, note and claim that a new line specifies for its task."""
        line = new_line.line
        self.tasks[line.seq] = self.lines[new_line.number] = task
        self.added.append(task)
        fields: dict[str, Any] = {} if line.state == "open" else {"state": line.state}
        if new_line.unknown_dependencies:
            numbers = ", ".join(new_line.unknown_dependencies)
            fields["note"] = f"imported with [depends:{numbers}], which matched no line in the file"
            self.notes.append(
                f"line {new_line.number}: no line has the number {numbers}, so {shorten_id(task)} "
                "does not depend on it; this is recorded in its note"
            )
        if fields:
            self._append_entry(TaskEdit(task=task, over=(task,), **fields), f"state {key_suffix}")
        if line.agent:
            self._claim_task(task, line.agent, (), key_suffix)

    def _edit_task(self, edit: EditedLine) -> None:
        row, line, key_suffix = (
            edit.row,
            edit.line,
            f"{edit.row.task} {_digest_text(edit.source_text)}",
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
            self._release_claims(row, key_suffix)
        if line.agent != row.assignee:
            over = row.seen.get("assignee", (row.task,))[:SUPERSEDED_MAX]
            body = TaskEdit(task=row.task, over=over, assignee=line.agent)
            self._append_entry(body, f"assignee {key_suffix}")

    def _claim_task(self, task: str, agent: str, over: tuple[str, ...], key_suffix: str) -> None:
        by = Agent(name=validate_name("agent name", agent))
        body = TaskClaim(task=task, lease_s=LEASE_S, over=over[:SUPERSEDED_MAX])
        self._append_entry(body, f"claim {key_suffix}", by)

    def _release_claims(self, row: RenderedLine, key_suffix: str) -> None:
        """Release the claims of this replica's agents. Other replicas' cannot be released."""
        own_prefix = f"{self.context.space.replica}/"
        claims_by_agent: dict[str, list[str]] = {}
        for claim, writer in row.claims.items():
            if writer.startswith(own_prefix):
                claims_by_agent.setdefault(writer.removeprefix(own_prefix), []).append(claim)
        if len(claims_by_agent) < len(set(row.claims.values())):
            raise WaggleError(
                "not_allowed",
                "only the other device's agent can release its claim",
                "To take the task over, add [agent:NAME] to the line.",
            )
        for number, (name, claims) in enumerate(sorted(claims_by_agent.items())):
            body = TaskRelease(claims=tuple(claims[:SUPERSEDED_MAX]))
            self._append_entry(body, f"release {number} {key_suffix}", Agent(name=name))


def _digest_text(text: str) -> str:
    return blake2b(text.encode(errors="surrogatepass"), digest_size=16).hexdigest()
