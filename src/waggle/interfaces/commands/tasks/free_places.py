"""Which questions an agent can take although others have claimed them, and which it cannot."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.core.state import claims, tasks
from waggle.core.state.assignees import find_start_obstacle
from waggle.core.state.prompts import is_prompt_missing
from waggle.core.state.task_entries import has_places
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.tasks.output import list_own_claims


def adjust_for_places(context: Context, ready: Sequence[Task]) -> list[Task]:
    """Return the tasks that the caller can take, by priority, given the unclaimed `ready` ones.

    A claimed question may have another place, and an unclaimed one may need no more answers.
    """
    # A question that an import has assigned has a claim, but counts as ready too.
    by_id = {task.id: task for task in (*_list_begun_questions(context), *ready)}
    takeable = [task for task in by_id.values() if not explain_missing_place(context, task)]
    takeable = [task for task in takeable if not is_prompt_missing(context.space, task)]
    return sorted(takeable, key=lambda task: task.body.priority)


def _list_begun_questions(context: Context) -> list[Task]:
    """Return the workable questions that others have claimed, and that the caller may start."""
    db, now_ms = context.space.refresh_view(), context.runtime.now_ms()
    begun = []
    for task in tasks.list_tasks_by_id(db, claims.group_active_claims_by_task(db, now_ms)):
        is_workable = task.visible and task.state == "open" and not task.blockers
        if not (has_places(task.body) and is_workable):
            continue
        own_claims = list_own_claims(context, task.id)
        is_working = any(claim.is_place and claim.is_active(now_ms) for claim in own_claims)
        if not (is_working or find_start_obstacle(context.agent.name, task.body.assignee)):
            begun.append(task)
    return begun


def explain_missing_place(context: Context, task: Task) -> str | None:
    """Return why the question `task` has no place for the caller, or "". None for other tasks."""
    if not has_places(task.body):
        return None
    from waggle.interfaces.commands.tasks import places  # slow to load

    return places.explain_missing_place(context, task)
