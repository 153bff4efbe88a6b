"""Refreshes the queue after a task's text has changed, and reports the consequences."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.core.state import claims
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates
from waggle.core.winners.answer_states import record_states_after_write
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.status_refresh import refresh_snapshot
from waggle.interfaces.registry import is_package_present


def refresh_task_states(context: Context, *tasks: str) -> None:
    """Refresh the queue of `tasks`, and reopen or close the tasks that it treats differently."""
    record_states_after_write(context.space, tasks)
    if snapshot := refresh_snapshot(context, *tasks):
        from waggle.workqueue.scheduling import task_states  # slow to load

        task_states.mark_tasks_done_or_reopened(context.space, context.agent, snapshot)


def explain_text_changes(context: Context, tasks: Sequence[Task]) -> list[str]:
    """Return what follows from the new text of each of `tasks` that has been worked on."""
    space = context.space
    db = space.refresh_view()
    holders = claims.group_active_claims_by_task(db, space.runtime.now_ms())
    worked_on = [
        task for task in tasks if task.id in holders or candidates.exist_for_task(db, task.id)
    ]
    if tasks:
        refresh_task_states(context, *(task.id for task in tasks))
    if not (worked_on and is_package_present("workqueue")):
        return []
    from waggle.workqueue.text_changes import explain_text_change

    effects = (explain_text_change(space, task, holders.get(task.id, ())) for task in worked_on)
    return list(filter(None, effects))
