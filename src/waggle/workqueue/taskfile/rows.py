"""Builds the rows of QUEUE.md, each with the writes that an edit of it supersedes."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import structs

from waggle.base.utils.clock import SAMPLES_MAX
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import format_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state import claims, cycles, task_lists, tasks
from waggle.core.state.fields import FieldWrite, list_current_writes
from waggle.core.state.task_entries import DEFAULT_PRIORITY, INDEPENDENT_ATTEMPTS_MAX
from waggle.core.state.tasks import Task
from waggle.workqueue.taskfile.document import QueueContent
from waggle.workqueue.taskfile.line import (
    QueueLine,
    select_lasting_number,
)
from waggle.workqueue.taskfile.snapshot import EDITABLE_FIELDS, QueueSnapshot, RenderedLine
from waggle.workqueue.taskfile.term_tags import HIDDEN_CHECK

ROWS_MAX = 20_000
"""The most open tasks that are rendered, in order of priority."""
REPLICA_CHARS = 6


def build_content_and_snapshot(
    space: LocalSpace, pinned: Collection[str] = (), annotated: Collection[str] = ()
) -> tuple[QueueContent, QueueSnapshot]:
    """Return the content to render, and the snapshot that later edits are compared with.

    `pinned` tasks have lines that the user wrote, which stay where they are. `annotated` tasks have
    notes below their lines, so they stay in the file too.
    """
    db, now_ms = space.refresh_view(), space.runtime.now_ms()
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
    numbers = _assign_numbers(db, [*section_tasks, *in_place])
    holders = claims.read_winning_claims(db, now_ms)
    own_replica = space.replica
    cycle_suspects = cycles.find_tasks_behind_cycles(db)
    sections: dict[str, list[tuple[str, QueueLine]]] = {"Ready": [], "Taken": [], "Waiting": []}
    others: dict[str, QueueLine] = {}
    rows = []
    for task in [*section_tasks, *in_place]:
        claim = holders.get(task.id) if task.state == "open" else None
        if claim and claim.placeholder and (task.blockers or not task.body.assignee):
            claim = None
        agent = format_writer(claim.by, own_replica) if claim and not claim.placeholder else ""
        row = _build_row(db, task, numbers, agent, may_be_in_cycle=task.id in cycle_suspects)
        if task.body.wants_answer:
            row = _add_terms(row, task, shows_check=task.is_from(own_replica))
        rows.append(row)
        if task.id in pinned or task.state != "open":
            others[task.id] = row.line
            continue
        section = "Taken" if claim else "Waiting" if task.blockers else "Ready"
        sections[section].append((task.id, row.line))
    open_in_place = sum(task.state == "open" for task in in_place)
    content = QueueContent(
        sections=list(sections.items()),
        pinned=others,
        hints={row.task: row.hint for row in rows if row.hint},
        omitted_count=task_lists.count_tasks_by_state(db, now_ms).open
        - len(section_tasks)
        - open_in_place,
    )
    task_by_number = {number: task for task, number in numbers.items()}
    return content, QueueSnapshot(rows=tuple(rows), numbers=task_by_number, bullets=True)


def build_task_row(db: sqlite3.Connection, task: Task) -> RenderedLine:
    """Return a task's current row, ignoring who has claimed it."""
    row = _build_row(db, task, _assign_numbers(db, [task]), "")
    return _add_terms(row, task, shows_check=False) if task.body.wants_answer else row


def get_task_number(task: Task) -> str:
    """Return the number that its author gave it, or else the seq of the entry that added it."""
    return select_lasting_number(task.body.file_seq) or str(task.seq)


def _assign_numbers(db: sqlite3.Connection, listed_tasks: Sequence[Task]) -> dict[str, str]:
    """Return each task's number in the file.

    Of several tasks with one number, the oldest whose author chose it keeps it. The others get a
    suffix: the task's id if the number was chosen, and else the replica's.
    """
    tasks_by_id = {task.id: task for task in listed_tasks}
    dependency_ids = {
        dependency for task in listed_tasks for dependency in task.body.depends
    } - tasks_by_id.keys()
    tasks_by_id |= {task.id: task for task in tasks.list_tasks_by_id(db, dependency_ids)}
    numbers = {}
    oldest_first = sorted(tasks_by_id.values(), key=lambda task: (task.at, task.id))
    for number, sharing in group_by(oldest_first, get_task_number).items():
        owner = next((task for task in sharing if task.body.file_seq), None)
        for task in sharing:
            if len(sharing) == 1 or task is owner:
                numbers[task.id] = number
            elif task.body.file_seq:
                numbers[task.id] = f"{number}@{shorten_id(task.id)}"
            else:
                numbers[task.id] = f"{number}@{task.by[:REPLICA_CHARS]}"
    return numbers | {
        dependency: shorten_id(dependency)
        for dependency in dependency_ids
        if dependency not in tasks_by_id
    }


def _build_row(
    db: sqlite3.Connection,
    task: Task,
    numbers: Mapping[str, str],
    agent: str,
    *,
    may_be_in_cycle: bool = False,
) -> RenderedLine:
    body = task.body
    fields = tasks.read_task_fields(db, task.id)
    notes = [f"conflict:{name}" for name, register in fields.items() if register.has_conflict]
    notes += ["cycle"] if may_be_in_cycle and cycles.find_cycle_through(db, task.id) else []
    agent = agent or (body.assignee if task.state == "open" else "")
    line = QueueLine(
        seq=numbers[task.id],
        title=body.title,
        depends=tuple(sorted(numbers[dependency] for dependency in body.depends)),
        agent="" if body.attempts > 1 else agent,  # no single agent holds such a task
        wants_answer=body.wants_answer,
        attempts=min(max(body.attempts, 1), INDEPENDENT_ATTEMPTS_MAX),
        priority=None if body.priority == DEFAULT_PRIORITY else body.priority,
        labels=tuple(sorted(body.labels)),
        state=task.state,
        notes=tuple(notes),
    )
    seen = {name: _list_write_ids(fields[name].heads) for name in (*EDITABLE_FIELDS, "assignee")}
    active_claims = claims.list_unreleased_claims(db, task.id)
    edits = tuple(
        write_id for write_id in _list_write_ids(list_current_writes(fields)) if write_id != task.id
    )
    return RenderedLine(
        task=task.id,
        line=line,
        seen=seen,
        edits=edits,
        claims={claim.id: claim.by for claim in active_claims},
        assignee=body.assignee,
        hint=_format_blocked_hint(db, task, numbers),
    )


def _add_terms(row: RenderedLine, task: Task, *, shows_check: bool) -> RenderedLine:
    """Return the row of a question with its terms, within the limits that a line has."""
    body = task.body
    line = structs.replace(
        row.line, schema=body.schema.strip(), wants_reasoning=body.wants_reasoning
    )
    if line.schema:
        line = structs.replace(line, vote_on=tuple(filter(str.strip, body.vote_on)))
    check = (body.check or "").strip()
    if body.lead or check:
        attempts = min(max(body.attempts, 1), SAMPLES_MAX)
        line = structs.replace(
            line,
            agent=body.assignee if task.state == "open" else "",  # a place is no assignment
            attempts=attempts,
            lead=min(max(body.lead, 1), attempts),
            check=HIDDEN_CHECK if check and not shows_check else check,
        )
    return structs.replace(row, line=line)


def _format_blocked_hint(db: sqlite3.Connection, task: Task, numbers: Mapping[str, str]) -> str:
    """Describe a task's dependencies that can never finish, and how to unblock it."""
    if not task.gone or task.state != "open":
        return ""
    blockers = [
        dependency
        for dependency in task_lists.list_dependencies(db, task.id)
        if dependency.state not in {"open", "done"}
    ]
    if not blockers:
        return ""
    states = ", ".join(f"{numbers[dependency.id]} ({dependency.state})" for dependency in blockers)
    return (
        f"This task cannot start, because it waits for {states}, which will not be done. Remove "
        f"that from [depends:...]. For details, run `waggle task show {shorten_id(task.id)}`."
    )


def _list_write_ids(heads: Iterable[FieldWrite]) -> tuple[str, ...]:
    return tuple(head.id for head in heads)
