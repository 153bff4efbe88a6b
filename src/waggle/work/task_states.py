"""Keeps the stored state of tasks, which `waggle task list` shows, in step with the queue."""

from __future__ import annotations

from typing import cast

from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state.task_kinds import TaskEdit
from waggle.state.tasks import fields_of
from waggle.work.model import WORKER
from waggle.work.picture import Picture


def record_task_states(space: LocalSpace, worker: Agent, picture: Picture) -> bool:
    """Mark the tasks with a candidate from this device as done, or as open again.

    Return whether anything was written.
    """
    db, here, changed = space.fresh(), f"{space.replica}/", False
    results = picture.work.results
    own_tasks = {result.task for result in results.values() if result.author.startswith(here)}
    for task in sorted(own_tasks):
        scheduled = picture.tasks.get(task)
        if scheduled is None or scheduled.state == "dropped":
            continue
        heads = fields_of(db, task)["state"].heads
        state, stored_result = cast("tuple[str, str | None]", heads[0].said)
        is_done = scheduled.state == "done"
        if is_done == (state == "done") or (state == "done" and stored_result is None):
            continue
        # A worker of an older version sees some accepted candidates as in review and reopens their
        # tasks. Contradicting it would fill both logs.
        result = results.get(scheduled.result or "")
        by_other_worker = f"/{WORKER}" in heads[0].by and not heads[0].by.startswith(here)
        if is_done and result and by_other_worker and heads[0].at > result.at:
            continue
        edit = TaskEdit(
            task=task,
            over=tuple(head.id for head in heads),
            state="done" if is_done else "open",
            result=scheduled.result if is_done else None,
        )
        space.append(Draft(body=edit), worker)
        changed = True
    return changed
