"""Claims that keep older versions of waggle off the tasks that they would misunderstand.

Versions up to 0.3.0 ignore the fields that ask for an answer or for several attempts, and give no
answer to the tasks that depend on it. Versions up to 0.13.0 ignore an edit of those fields. But
their workers leave a claimed task alone.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Collection

from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import claims, task_lists
from waggle.core.state.task_entries import get_terms
from waggle.core.state.tasks import list_tasks_by_id, list_tasks_with_edited_terms, read_added_body

RENEWAL_MARGIN_MS = claims.LEASE_S_MAX * 1000 // 2
"""A fence is renewed once it has less time left than this."""


def update_fences(space: LocalSpace, tasks: Collection[str] | None = None) -> bool:
    """Fence the open tasks that need it, release the others, and return whether that wrote.

    With `tasks`, look at only those.
    """
    with space.lift_view_filter():
        db = space.refresh_view()
    needed_by_name = {
        claims.FENCE_NAME: task_lists.list_open_tasks_needing_newer_workers(db, tasks),
        claims.TERMS_FENCE_NAME: _list_open_tasks_affected_by_edited_terms(db, tasks),
    }
    has_written = False
    for name, needed in needed_by_name.items():
        fences = claims.list_fences(db, space.runtime.now_ms(), tasks, name)
        bodies = _build_fence_updates(space, fences, needed)
        if bodies and not space.is_cut_off:
            space.append_all([Draft(body=body) for body in bodies], Agent(name=name))
            has_written = True
    return has_written


def _list_open_tasks_affected_by_edited_terms(
    db: sqlite3.Connection, tasks: Collection[str] | None
) -> set[str]:
    """Return the open tasks that have other terms than their add, or depend on such a question."""
    affected = set()
    for task in list_tasks_with_edited_terms(db):
        added = read_added_body(db, task.id)
        if get_terms(added) != get_terms(task.body):
            affected.add(task.id)
            if added.wants_answer or task.body.wants_answer:
                affected.update(task_lists.list_direct_dependents(db, task.id))
    if tasks is not None:
        affected.intersection_update(tasks)
    return {
        task.id for task in list_tasks_by_id(db, affected) if task.visible and task.state == "open"
    }


def _build_fence_updates(
    space: LocalSpace, fences: Collection[claims.Claim], needed: set[str]
) -> list[Body]:
    """Return the entries that leave exactly the tasks in `needed` fenced, given their `fences`."""
    now_ms = space.runtime.now_ms()
    lasting = {fence.task for fence in fences if fence.ends_ms > now_ms + RENEWAL_MARGIN_MS}
    # Only its writer can renew a claim, and that device may be gone. So a new one is written.
    bodies: list[Body] = [
        claims.TaskClaim(task=task, lease_s=claims.LEASE_S_MAX) for task in sorted(needed - lasting)
    ]
    bodies += [
        claims.TaskRelease(claims=(fence.id,))
        for fence in fences
        if fence.task not in needed and get_writer_replica(fence.by) == space.replica
    ]
    return bodies
