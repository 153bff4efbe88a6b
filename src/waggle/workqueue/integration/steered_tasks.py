"""What a person's messages and stops mean for the queue."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection

from msgspec.structs import replace

from waggle.state import steering
from waggle.workqueue.integration.model import QueueState


def apply_steering(
    db: sqlite3.Connection, trusted: Collection[str], queue: QueueState
) -> QueueState:
    """Return `queue` with its stopped tasks, and with each message treated like an edit.

    A message allows new attempts, and a candidate whose agent never got it is out of date.
    """
    tasks, missed = dict(queue.tasks), {}
    messages = {
        task: steering.list_task_messages(db, task, trusted)
        for task in tasks.keys() & steering.list_steered_tasks(db)
    }
    for task, sent in messages.items():
        tasks[task] = replace(
            tasks[task],
            edited_at=max([tasks[task].edited_at, *(message.at for message in sent)]),
            is_stopped=bool(steering.list_stops(db, task, trusted)),
        )
    for run in queue.attempts:
        for message in messages.get(run.task, ()):
            if message.is_pending(run.agent, run.replica, run.slot, run.at):
                missed.setdefault((run.task, f"{run.replica}/{run.agent}"), message.id)
    outdated = {
        item.id: replace(item, outdated_text=item.outdated_text or missed[item.task, item.author])
        for item in queue.candidates.values()
        if (item.task, item.author) in missed
    }
    return replace(queue, tasks=tasks, candidates={**queue.candidates, **outdated})
