"""Snapshots of QUEUE.md, which lists one open task per line, and the edits made to it.

An edited file is compared only with the rendering that it started from. An added line is a new
task, a changed line is an edit, and a missing line removes the task as it was rendered. Changes
made elsewhere in the meantime are treated like any other concurrent writes.
"""

from __future__ import annotations

import heapq
import os
import re
import sqlite3
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter
from typing import Final

import msgspec
from msgspec import Struct, structs

from waggle.commands.context import Context
from waggle.commands.tasks.output import list_unfinished_dependencies
from waggle.log.entry import format_writer
from waggle.state import claims, cycles, task_lists, tasks
from waggle.state import fields as task_fields
from waggle.state.task_entries import DEFAULT_PRIORITY
from waggle.state.tasks import Task
from waggle.taskfile.document import ParsedDocument, QueueContent, TaskEntry
from waggle.taskfile.header import DIGEST_CHARS
from waggle.taskfile.line import (
    LineError,
    QueueLine,
    format_legacy_line,
    format_line,
    has_checkbox,
    parse_line,
)
from waggle.taskfile.markdown import Item, normalize_markdown
from waggle.utils.files import read_cache_file, write_private_file
from waggle.utils.ids import is_hex, validate_space_name
from waggle.utils.text import shorten_id

HEADER_HINT = (
    "edit this file, then run `waggle import FILE`: a new `- ` line adds a task, a changed line "
    "edits it, and a deleted line removes it"
)
_UNKNOWN_DEPENDENCY_REASON = "[depends:{}] is not a line in this file, or creates a cycle"
_LOOKS_DONE = re.compile(r"~~.+~~|DONE\b.+|.+\s[\u2705\u2714\u2713]\ufe0f?")
"""Titles that are struck out or marked as done without a checkbox."""
_LOOKS_DONE_REASON = "it looks done: start it with [x], or with [ ] if it is not done"
_NO_BULLET_REASON = (
    "it has no bullet, so it is kept as a note; start it with `- ` to make it a task"
)
EDITABLE_FIELDS: Final = ("title", "depends", "priority", "labels", "state")


class RenderedLine(Struct, frozen=True, kw_only=True):
    """A rendered line, and the state of its task at that time."""

    task: str
    line: QueueLine
    seen: Mapping[str, tuple[str, ...]] = {}
    """For each field, the ids of the writes that were shown."""
    edits: tuple[str, ...] = ()
    """The ids of all current writes, which a removal has to name."""
    claims: Mapping[str, str] = {}
    """The task's claims and their holders, as `replica/agent`."""
    assignee: str = ""
    """The assigned agent, even if no agent or another one has claimed the task."""
    hint: str = ""
    """How to unblock the task, if it is permanently blocked."""


class QueueSnapshot(Struct, frozen=True, kw_only=True):
    """The content of one rendering."""

    state: str = ""
    """Identifies the rendered state, since different states can render alike.

    For example, the file is empty whenever no task is open, and the same new line then means a
    different task.
    """
    rows: tuple[RenderedLine, ...]
    numbers: Mapping[str, str]
    """The task for each number in the file, including dependencies."""
    bullets: bool = False
    """Whether its lines have bullets. Earlier versions wrote none."""
    whole: bool = True
    """Whether `numbers` is complete.

    In a file from another source, an unknown number may refer to a different file.
    """


class RefusedLine(Struct, frozen=True):
    """A line that could not be imported, with its line number and the reason."""

    number: int
    text: str
    reason: str


class NewLine(Struct, frozen=True):
    """A line that was not in the rendering."""

    number: int
    line: QueueLine
    source_text: str
    unknown_dependencies: tuple[str, ...] = ()
    """Dependencies that match no line: they are from another file, or were done and deleted."""


class EditedLine(Struct, frozen=True, kw_only=True):
    """A line that was changed."""

    number: int
    source_text: str
    row: RenderedLine
    line: QueueLine
    fields: tuple[str, ...]
    """The changed fields: any of EDITABLE_FIELDS, and `agent`."""


class QueueEdits(Struct, frozen=True, kw_only=True):
    """The changes that an edited file requests."""

    adds: tuple[NewLine, ...]
    """New lines, each after the lines that it depends on."""
    edits: tuple[EditedLine, ...]
    removals: tuple[RenderedLine, ...]
    refused: tuple[RefusedLine, ...]
    task_by_line: Mapping[int, str] = {}
    """The task of each line that was already in the rendering, by line number."""


def diff_against_snapshot(snapshot: QueueSnapshot, page: ParsedDocument) -> QueueEdits:
    """Return the changes in `page` compared with the rendering that it started from."""
    comparison = _Comparison(snapshot)
    for entry in page.entries:
        comparison.classify_line(entry)
    comparison.match_unnumbered_lines()
    return comparison.collect_edits()


class _Comparison:
    """Classifies each line as unchanged, edited, new or invalid."""

    def __init__(self, snapshot: QueueSnapshot) -> None:
        self.snapshot = snapshot
        self.rows = {row.line.seq: row for row in snapshot.rows}
        self.rendered = {format_line(row.line): row.line.seq for row in snapshot.rows}
        self.rendered |= {format_legacy_line(row.line): row.line.seq for row in snapshot.rows}
        self.normalized: dict[str, str] = {}
        self.adds: list[NewLine] = []
        self.edits: list[EditedLine] = []
        self.refused: list[RefusedLine] = []
        self.task_by_line: dict[int, str] = {}
        self.matched: set[str] = set()
        self.changed: set[str] = set()
        self.items: dict[int, Item] = {}

    def classify_line(self, entry: TaskEntry) -> None:
        number, source_text = entry.number, entry.item.text
        if entry.is_unmarked:
            self.refused.append(RefusedLine(number, source_text, _NO_BULLET_REASON))
            return
        if seq := self._find_rendered_seq(entry.content):
            self.matched.add(seq)
            self.task_by_line[number] = self.rows[seq].task
            return
        try:
            line = self._parse_line(source_text)
        except LineError as error:
            self.refused.append(RefusedLine(number, source_text, str(error)))
            self.matched |= _extract_seq_numbers(source_text)
            return
        if line.seq in self.rows:
            self._record_edit(number, source_text, self.rows[line.seq], line)
        else:
            self.changed.add(line.seq)
            self.items[number] = entry.item
            self.adds.append(NewLine(number, line, source_text))

    def _find_rendered_seq(self, line_text: str) -> str | None:
        """Return the number of the rendered line that matches, ignoring formatting changes."""
        if line_text in self.rendered:
            return self.rendered[line_text]
        if not self.normalized:
            self.normalized = {normalize_markdown(text): seq for text, seq in self.rendered.items()}
        return self.normalized.get(normalize_markdown(line_text))

    def _parse_line(self, source_text: str) -> QueueLine:
        """Parse a line; raise LineError if it is invalid or cannot have its number."""
        line = parse_line(source_text)
        if line.seq and line.seq in self.changed:
            raise LineError(f"[seq:{line.seq}] appears twice")
        if line.seq not in self.rows:
            if line.seq in self.snapshot.numbers:
                raise LineError(
                    f"[seq:{line.seq}] belongs to a task that is not listed in this file"
                )
            if not line.title:
                raise LineError("it has no title")
        elif line.tests:
            raise LineError("[test:...] is only for new tasks; a task's tests cannot be changed")
        elif _looks_done(line, source_text) and line.title != self.rows[line.seq].line.title:
            raise LineError(_LOOKS_DONE_REASON)
        return line

    def _record_edit(
        self, number: int, source_text: str, row: RenderedLine, line: QueueLine
    ) -> None:
        self.matched.add(row.line.seq)
        self.changed.add(row.line.seq)
        self.task_by_line[number] = row.task
        # Round-trip the rendered line first, so that only real edits show up as changes.
        original = parse_line(format_line(row.line))
        if not line.title:  # The line sets only the task's state.
            line = structs.replace(original, state=line.state)
        if normalize_markdown(line.title) == normalize_markdown(original.title):
            line = structs.replace(line, title=original.title)
        names = (*EDITABLE_FIELDS, "agent")
        fields = tuple(name for name in names if getattr(line, name) != getattr(original, name))
        if fields:
            self.edits.append(
                EditedLine(
                    number=number, source_text=source_text, row=row, line=line, fields=fields
                )
            )

    def match_unnumbered_lines(self) -> None:
        """Match lines that lost their numbers to tasks by title."""
        missing: dict[str, list[RenderedLine]] = {}
        for seq, row in self.rows.items():
            if seq not in self.matched:
                missing.setdefault(normalize_markdown(row.line.title), []).append(row)
        adds, self.adds = self.adds, []
        for new_line in adds:
            same_title = (
                missing.pop(normalize_markdown(new_line.line.title), [])
                if missing and not new_line.line.seq
                else []
            )
            if len(same_title) != 1:
                if _looks_done(new_line.line, new_line.source_text):
                    self.refused.append(
                        RefusedLine(new_line.number, new_line.source_text, _LOOKS_DONE_REASON)
                    )
                else:
                    self.adds.append(new_line)
                continue
            (row,) = same_title
            # Attributes that were lost along with the number were not removed on purpose.
            restored = {
                name: getattr(row.line, name)
                for name in ("seq", "depends", "agent", "priority", "labels")
                if not getattr(new_line.line, name) and getattr(new_line.line, name) != 0
            }
            self._record_edit(
                new_line.number,
                new_line.source_text,
                row,
                structs.replace(new_line.line, **restored),
            )

    def collect_edits(self) -> QueueEdits:
        adds = self._link_subtasks(self.adds)
        if not self.snapshot.whole:
            present = {new_line.line.seq for new_line in adds} | self.snapshot.numbers.keys()
            adds = [
                _drop_dependencies(new_line, set(new_line.line.depends) - present)
                for new_line in adds
            ]
        ordered, known_numbers, unresolved = _sort_by_dependencies(adds, set(self.snapshot.numbers))
        for edit in self.edits:
            missing = set(edit.line.depends) - known_numbers
            if missing and "depends" in edit.fields:
                unresolved.append(
                    RefusedLine(
                        edit.number,
                        edit.source_text,
                        _UNKNOWN_DEPENDENCY_REASON.format(min(missing)),
                    )
                )
        refused_lines = {(refusal.number, refusal.text) for refusal in unresolved}
        return QueueEdits(
            adds=tuple(ordered),
            edits=tuple(
                edit for edit in self.edits if (edit.number, edit.source_text) not in refused_lines
            ),
            removals=tuple(
                row
                for seq, row in self.rows.items()
                if seq not in self.matched and row.line.state == "open"
            ),
            refused=tuple(sorted([*self.refused, *unresolved], key=lambda refusal: refusal.number)),
            task_by_line=self.task_by_line,
        )

    def _link_subtasks(self, adds: Sequence[NewLine]) -> list[NewLine]:
        """Make each new task depend on the new tasks that are nested under it."""
        linked: list[NewLine] = []
        ancestors: list[int] = []
        for new_line in adds:
            while ancestors and self.items[linked[ancestors[-1]].number].stop < new_line.number:
                ancestors.pop()
            seq = new_line.line.seq
            if ancestors:
                seq = seq or f"line {new_line.number}"
                parent = linked[ancestors[-1]]
                depends = tuple(sorted({*parent.line.depends, seq}))
                line = structs.replace(parent.line, depends=depends)
                linked[ancestors[-1]] = structs.replace(parent, line=line)
            ancestors.append(len(linked))
            linked.append(structs.replace(new_line, line=structs.replace(new_line.line, seq=seq)))
        return linked


def _looks_done(line: QueueLine, source_text: str) -> bool:
    return (
        line.state == "open"
        and not has_checkbox(source_text)
        and _LOOKS_DONE.fullmatch(line.title) is not None
    )


def _drop_dependencies(new_line: NewLine, unknown: Collection[str]) -> NewLine:
    """Return `new_line` without its dependencies on the `unknown` numbers."""
    depends = tuple(number for number in new_line.line.depends if number not in unknown)
    line = structs.replace(new_line.line, depends=depends)
    return structs.replace(new_line, line=line, unknown_dependencies=tuple(sorted(unknown)))


def _extract_seq_numbers(source_text: str) -> set[str]:
    """Return the numbers in an unparsable line, so that their tasks are not removed."""
    return {
        number.strip(" #")
        for number in re.findall(r"\[\s*seq\s*:([^\]]*)", source_text, re.IGNORECASE)
    }


def _sort_by_dependencies(
    adds: Sequence[NewLine], known_numbers: set[str]
) -> tuple[list[NewLine], set[str], list[RefusedLine]]:
    """Return new lines in dependency order, all known numbers, and the unresolvable lines."""
    by_number = {new_line.line.seq: new_line for new_line in adds if new_line.line.seq}
    order = TopologicalSorter(
        {
            new_line.number: [
                by_number[dependency].number
                for dependency in new_line.line.depends
                if dependency in by_number
            ]
            for new_line in adds
        }
    )
    with suppress(CycleError):  # Lines outside the cycle are still returned.
        order.prepare()
    remaining, ordered, unresolved = {new_line.number: new_line for new_line in adds}, [], []
    ready = sorted(order.get_ready())
    while ready:  # Take the earliest line first, because tasks start in the order they were added.
        number = heapq.heappop(ready)
        new_line = remaining[number]
        if known_numbers.issuperset(new_line.line.depends):
            ordered.append(remaining.pop(number))
            known_numbers.add(new_line.line.seq)
        order.done(number)
        for unblocked in order.get_ready():
            heapq.heappush(ready, unblocked)
    for new_line in adds:
        if new_line.number in remaining:
            missing = min(set(new_line.line.depends) - known_numbers)
            unresolved.append(
                RefusedLine(
                    new_line.number,
                    new_line.source_text,
                    _UNKNOWN_DEPENDENCY_REASON.format(missing),
                )
            )
    return ordered, known_numbers, unresolved


# --- snapshots -----------------------------------------------------------------------------------
# Snapshots are kept in the store, so that an edited file can be compared with its rendering.

SNAPSHOTS_DIR = "rendered"
MAX_SNAPSHOTS = 64
"""How many of the newest snapshots are kept. Each takes a few hundred bytes per line."""


def _get_snapshots_dir(store_dir: str, space: str) -> str:
    return os.path.join(store_dir, SNAPSHOTS_DIR, validate_space_name(space))


def load_snapshot(store_dir: str, space: str, digest: str) -> QueueSnapshot | None:
    """Return a rendering's snapshot, or None if it was pruned or made in another clone."""
    if not is_hex(digest, DIGEST_CHARS):
        return None
    return read_cache_file(
        os.path.join(_get_snapshots_dir(store_dir, space), f"{digest}.json"), QueueSnapshot
    )


def save_snapshot(store_dir: str, space: str, digest: str, snapshot: QueueSnapshot) -> None:
    """Store a rendering's snapshot and prune old ones; raise `environment`."""
    directory = _get_snapshots_dir(store_dir, space)
    os.makedirs(directory, exist_ok=True)
    path = os.path.join(directory, f"{digest}.json")
    write_private_file(path, msgspec.json.encode(snapshot).decode())
    snapshot_paths = [
        dir_entry.path for dir_entry in os.scandir(directory) if dir_entry.name.endswith(".json")
    ]
    snapshot_paths.sort(key=os.path.getmtime)
    for old_path in snapshot_paths[:-MAX_SNAPSHOTS]:
        os.remove(old_path)


# --- rows ----------------------------------------------------------------------------------------
# Builds the rows of QUEUE.md, each with the writes that an edit of it supersedes.

ROWS_MAX = 20_000
"""The most open tasks that are rendered, in order of priority."""
REPLICA_CHARS = 6


def collect_rows(
    context: Context, pinned: Collection[str] = (), annotated: Collection[str] = ()
) -> tuple[QueueContent, QueueSnapshot]:
    """Return the content to render, and the snapshot that later edits are compared with.

    `pinned` tasks have lines that the user wrote, which stay where they are. `annotated` tasks have
    notes below their lines, so they stay in the file too.
    """
    db, now_ms = context.space.refresh_view(), context.runtime.now_ms()
    listed = task_lists.list_tasks(db, ROWS_MAX + len(pinned), state="open")
    section_tasks = [task for task in listed if task.id not in pinned][:ROWS_MAX]
    section_ids = {task.id for task in section_tasks}
    in_place = [
        other
        for other in tasks.list_tasks_by_id(db, {*pinned, *annotated} - section_ids)
        if other.visible
    ]
    section_tasks += [
        other for other in in_place if other.state == "open" and other.id not in pinned
    ]
    in_place = [other for other in in_place if other.state != "open" or other.id in pinned]
    labels = _assign_numbers(context, [*section_tasks, *in_place])
    holders = claims.read_winning_claims(db, now_ms)
    own_replica = context.space.replica
    sections: dict[str, list[tuple[str, QueueLine]]] = {"Ready": [], "Taken": [], "Waiting": []}
    others: dict[str, QueueLine] = {}
    rows = []
    for task in [*section_tasks, *in_place]:
        claim = holders.get(task.id) if task.state == "open" else None
        row = _build_row(
            context, task, labels, format_writer(claim.by, own_replica) if claim else ""
        )
        rows.append(row)
        if task.id in pinned or task.state != "open":
            others[task.id] = row.line
            continue
        section = "Taken" if claim else "Waiting" if task.blockers else "Ready"
        sections[section].append((task.id, row.line))
    open_in_place = sum(task.state == "open" for task in in_place)
    sheet = QueueContent(
        sections=list(sections.items()),
        pinned=others,
        hints={row.task: row.hint for row in rows if row.hint},
        omitted_count=task_lists.count_tasks(db, now_ms).open - len(section_tasks) - open_in_place,
    )
    numbers = {label: task for task, label in labels.items()}
    return sheet, QueueSnapshot(rows=tuple(rows), numbers=numbers, bullets=True)


def build_task_row(context: Context, task: Task) -> RenderedLine:
    """Return a task's current row, ignoring who has claimed it."""
    return _build_row(context, task, _assign_numbers(context, [task]), "")


def _assign_numbers(context: Context, listed_tasks: Sequence[Task]) -> dict[str, str]:
    """Return each task's number in the file, which is the seq of the entry that added it.

    If two logs have a task with the same seq, the replica id is appended.
    """
    db, tasks_by_id = context.space.refresh_view(), {task.id: task for task in listed_tasks}
    dependency_ids = {
        dependency for task in listed_tasks for dependency in task.body.depends
    } - tasks_by_id.keys()
    tasks_by_id |= {task.id: task for task in tasks.list_tasks_by_id(db, dependency_ids)}
    counts = Counter(task.seq for task in tasks_by_id.values())
    labels = {
        task.id: str(task.seq) if counts[task.seq] == 1 else f"{task.seq}@{task.by[:REPLICA_CHARS]}"
        for task in tasks_by_id.values()
    }
    return labels | {
        dependency: shorten_id(dependency)
        for dependency in dependency_ids
        if dependency not in tasks_by_id
    }


def _build_row(context: Context, task: Task, labels: dict[str, str], agent: str) -> RenderedLine:
    db, body = context.space.refresh_view(), task.body
    fields = tasks.read_task_fields(db, task.id)
    notes = [f"conflict:{name}" for name, register in fields.items() if register.has_conflict]
    notes += ["cycle"] if task.blockers and cycles.find_cycle_through(db, task.id) else []
    line = QueueLine(
        seq=labels[task.id],
        title=body.title,
        depends=tuple(sorted(labels[item_id] for item_id in body.depends)),
        agent=agent or (body.assignee if task.state == "open" else ""),
        priority=None if body.priority == DEFAULT_PRIORITY else body.priority,
        labels=tuple(sorted(body.labels)),
        state=task.state,
        notes=tuple(notes),
    )
    seen = {name: _list_write_ids(fields[name].heads) for name in (*EDITABLE_FIELDS, "assignee")}
    active_claims = claims.list_unreleased_claims(db, task.id)
    edits = tuple(
        item_id
        for item_id in _list_write_ids(task_fields.list_current_writes(fields))
        if item_id != task.id
    )
    return RenderedLine(
        task=task.id,
        line=line,
        seen=seen,
        edits=edits,
        claims={claim.id: claim.by for claim in active_claims},
        assignee=body.assignee,
        hint=_format_blocked_hint(db, task, labels),
    )


def _format_blocked_hint(db: sqlite3.Connection, task: Task, labels: Mapping[str, str]) -> str:
    """Describe a task's dependencies that can never finish, and how to unblock it."""
    blockers = (
        [
            dependency
            for dependency in list_unfinished_dependencies(db, task)
            if dependency.state != "open"
        ]
        if task.gone
        else []
    )
    if not blockers:
        return ""
    states = ", ".join(f"{labels[dependency.id]} ({dependency.state})" for dependency in blockers)
    return (
        f"this task waits for {states}: remove that from [depends:...], or see `waggle task show "
        f"{shorten_id(task.id)}`"
    )


def _list_write_ids(heads: Iterable[task_fields.FieldWrite]) -> tuple[str, ...]:
    return tuple(head.id for head in heads)
