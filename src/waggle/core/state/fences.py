"""Claims that keep older versions of waggle off the tasks that they would misunderstand.

They ignore the fields that ask for an answer or for several attempts, and give no answer to the
tasks that depend on it. But their workers leave a claimed task alone.
"""

from __future__ import annotations

from collections.abc import Collection

from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import claims, task_lists

RENEWAL_MARGIN_MS = claims.LEASE_S_MAX * 1000 // 2
"""A fence is renewed once it has less time left than this."""


def update_fences(space: LocalSpace, tasks: Collection[str] | None = None) -> bool:
    """Fence the open tasks that need it, release the others, and return whether that wrote.

    With `tasks`, look at only those.
    """
    with space.lift_view_filter():
        db = space.refresh_view()
    now_ms = space.runtime.now_ms()
    needed = task_lists.list_open_tasks_needing_newer_workers(db, tasks)
    fences = claims.list_fences(db, now_ms, tasks)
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
    if bodies:
        space.append_all([Draft(body=body) for body in bodies], Agent(name=claims.FENCE_NAME))
    return bool(bodies)
