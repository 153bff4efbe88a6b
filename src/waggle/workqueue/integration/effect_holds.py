"""Keeps agents off the tasks that are assigned to an effect."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from waggle.base.utils.ids import get_writer_name
from waggle.core.ledger.requests import list_offered_names
from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import list_active_claims
from waggle.core.state.effect_tasks import build_agent_name
from waggle.workqueue.integration.model import QueuedTask


def hold_effect_tasks(space: LocalSpace, tasks: Mapping[str, QueuedTask]) -> dict[str, QueuedTask]:
    """Return `tasks`, with a hold on those whose assignee this or another device offers."""
    db = space.refresh_view()
    offered_here = list_offered_names(space)
    held = dict(tasks)
    for task in tasks.values():
        if not task.assignee or task.dropped or task.done_manually:
            continue
        claims = list_active_claims(db, task.id, space.runtime.now_ms())
        holders = {get_writer_name(claim.by) for claim in claims}
        if task.assignee in offered_here or build_agent_name(task.assignee) in holders:
            reason = (
                f"No agent will take this task, because it runs the effect “{task.assignee}”. To "
                "see the state of that effect, run `waggle effects`."
            )
            held[task.id] = replace(task, hold=reason, is_for_effect=not task.hold)
    return held
