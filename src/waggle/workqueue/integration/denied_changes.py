"""Holds for review the changes that a person's no covers, although it may name another entry."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from waggle.base.utils.grouping import group_by
from waggle.core.log.space import LocalSpace
from waggle.core.winners import objections
from waggle.workqueue.integration.model import QueuedCandidate
from waggle.workqueue.integration.set_decisions import (
    describe_decided_copy,
    list_copied_tasks,
    list_decided_copies,
)
from waggle.workqueue.records import task_sets
from waggle.workqueue.records.branch import filter_landed_or_landing


def hold_denied_changes(
    space: LocalSpace, queued: Mapping[str, QueuedCandidate]
) -> dict[str, QueuedCandidate]:
    """Return those of the `queued` candidates that wait for a person's decision, marked as such."""
    view = space.read_snapshot()
    by_task = group_by(
        (item for item in queued.values() if not item.rejected), lambda item: item.task
    )
    denied = objections.filter_tasks_with_noes(view.db, by_task)
    members = task_sets.filter_set_members(view, by_task)
    held = {}
    for task in denied | members:
        changes = by_task[task]
        # Git and the other sets take time to read, and cannot change what has landed.
        is_open = not filter_landed_or_landing(view, [change.id for change in changes])
        copies = []
        if is_open and task in members:
            copies = list_copied_tasks(view, task)
        if not (copies or task in denied):
            continue
        found = objections.read_objections(space, task, copies, compares_lines=is_open)
        decided_copies = list_decided_copies(view, [task]) if copies else []
        for change in changes:
            if change.id in found:
                # Its approval did not know of the no, so it does not apply.
                cause = found[change.id].cause
                held[change.id] = replace(change, approved_at=0, rejected_at=0, review=cause)
            elif decided_copies and not change.review:
                held[change.id] = replace(change, review=describe_decided_copy(decided_copies[0]))
    return held
