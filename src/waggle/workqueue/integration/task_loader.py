"""Load the queue's tasks from the view, with who wrote them and how they were finished."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Mapping, Sequence
from sys import intern

import msgspec

from waggle.agents.records import steering
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.view.pools import is_enrolled
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.fields import WORKER_NAME_PREFIX, FieldWrite
from waggle.core.state.tasks import Task, read_latest_edits
from waggle.workqueue.integration.model import (
    QueuedCandidate,
    QueuedTask,
)


def load_tasks(
    view: ViewSnapshot,
    listed: Sequence[Task],
    queued_candidates: Mapping[str, QueuedCandidate],
    attempted: Collection[str],
    duplicates: Collection[str],
) -> dict[str, QueuedTask]:
    """Return the `listed` tasks as the queue sees them. The `duplicates` count as dropped."""
    ids = [task.id for task in listed]
    loaded, edits = {}, read_latest_edits(view.db, ("title", "prompt", "note", "state"), ids)
    for task in listed:
        title, prompt, note, state = (
            edits.get((task.id, name)) for name in ("title", "prompt", "note", "state")
        )
        writers = [task.by, *(edit.by for edit in (title, prompt) if edit)]
        if task.terms_by:
            writers.append(task.terms_by)
        untrusted = [
            device for device in map(get_writer_replica, writers) if not view.trusts(device)
        ]
        loaded[intern(task.id)] = QueuedTask(
            id=intern(task.id),
            at=task.at,
            title=task.body.title,
            priority=task.body.priority,
            depends=task.body.depends,
            labels=task.body.labels,
            assignee=task.body.assignee,
            attempts=task.body.attempts,
            wants_answer=task.body.wants_answer,
            requires_review=task.body.review,
            parent=task.body.parent or "",
            pinned_base=(task.body.base or "") if task.body.pins_base else "",
            dropped=task.state == "dropped" or not task.visible or task.id in duplicates,
            done_manually=task.state == "done"
            and state is not None
            and _is_done_manually(view.db, task, state, queued_candidates),
            is_done_by_reply=state is not None and _names_reply(state, queued_candidates),
            edited_at=max((edit.at for edit in (title, prompt, note) if edit), default=0)
            if task.id in attempted
            else 0,
            is_trusted=not untrusted,
            untrusted_device=untrusted[0] if untrusted else "",
        )
    for task_id in loaded.keys() & steering.list_steered_tasks(view.db):
        # Like an edit, a message allows new attempts.
        sent = (message.at for message in steering.list_task_messages(view, task_id))
        loaded[task_id] = msgspec.structs.replace(
            loaded[task_id],
            edited_at=max((loaded[task_id].edited_at, *sent)),
            is_stopped=bool(steering.list_stops(view, task_id)),
        )
    return loaded


def _names_reply(state: FieldWrite, queued_candidates: Mapping[str, QueuedCandidate]) -> bool:
    _, result = msgspec.json.decode(state.value)
    return bool(result) and result not in queued_candidates


def _is_done_manually(
    db: sqlite3.Connection,
    task: Task,
    state: FieldWrite,
    queued_candidates: Mapping[str, QueuedCandidate],
) -> bool:
    """Return whether a task was marked as done manually, rather than for a queue candidate.

    A task that a worker marked stays done only while its candidate is accepted. A candidate that
    was applied from a race is in the user's working tree, and reaches the target from there.
    """
    _, candidate_id = msgspec.json.decode(state.value)
    is_by_worker = f"/{WORKER_NAME_PREFIX}" in state.by
    if candidate_id and (task.body.wants_answer or (task.terms_by and is_by_worker)):
        return False  # an answer counts only while it is chosen, and the task is still a question
    candidate = queued_candidates.get(candidate_id)
    is_for_queue = candidate is not None and (
        is_by_worker or candidate.accepted or candidate.approved_at or candidate.rejected_at
    )
    return not (is_for_queue or is_enrolled(db, get_writer_replica(state.by)))
