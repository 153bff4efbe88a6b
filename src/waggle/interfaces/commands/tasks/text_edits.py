"""Refreshes the queue after a task's text has changed, and reports the consequences."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.utils.text import shorten_id
from waggle.core.state import claims
from waggle.core.state.start_gate import find_start_block
from waggle.core.state.task_lists import add_all_dependents
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes import candidates
from waggle.core.winners.answer_states import record_states_after_write
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.representatives import find_landed_candidate
from waggle.interfaces.commands import unsent_writes
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.states.status_refresh import refresh_snapshot
from waggle.interfaces.registry import is_package_present


def refresh_task_states(context: Context, *tasks: str) -> None:
    """Refresh the queue of `tasks`, and reopen or close them and their dependents to match it."""
    record_states_after_write(context.space, tasks)
    warn_about_answer_conflicts(context, tasks)
    if snapshot := refresh_snapshot(context, *tasks):
        from waggle.workqueue.scheduling import task_states  # slow to load

        affected = add_all_dependents(context.space.refresh_view(), tasks)
        task_states.record_change_states(context.space, context.agent, snapshot, affected)


def warn_about_answer_conflicts(context: Context, tasks: Sequence[str]) -> None:
    """Say so if one of `tasks`, which were just decided, was acted on with another answer."""
    reader = AnswerReader(context.space)
    for task in list_tasks_by_id(context.space.refresh_view(), tasks):
        if conflict := reader.read_decision(task).conflict:
            context.emit("warning", conflict)


def explain_text_changes(context: Context, tasks: Sequence[Task]) -> list[str]:
    """Return what follows from the new text of each of `tasks` that has been worked on."""
    space = context.space
    db = space.refresh_view()
    now_ms = space.runtime.now_ms()
    holders = {task.id: claims.list_active_claims(db, task.id, now_ms) for task in tasks}
    worked_on = [
        task for task in tasks if holders[task.id] or candidates.exist_for_task(db, task.id)
    ]
    if tasks:
        refresh_task_states(context, *(task.id for task in tasks))
    if not (worked_on and is_package_present("workqueue")):
        return []
    from waggle.workqueue.text_changes import explain_text_change

    effects = (explain_text_change(space, task, holders[task.id]) for task in worked_on)
    return list(filter(None, effects))


def explain_drop(context: Context, task: Task) -> str:
    """Return a warning if dropping `task` comes too late to keep its change out, or else ""."""
    landed = find_landed_candidate(context.space, task.id)
    if landed is None:
        return ""
    return (
        "Its change has already landed, and dropping the task does not revert it. To revert it, "
        f"run `waggle reject {shorten_id(landed)} --reason TEXT`."
    )


def explain_start_obstacle(context: Context) -> str:
    """Return what is known to keep agents from starting in this clone, or ""."""
    if has_worker(context) is None:
        return ""
    if block := find_start_block(context.space):
        return block.cause
    from waggle.workqueue.integration.worker_notes import read_worker_notes  # slow to load

    plans = [note.plans for note in read_worker_notes(context.space.store_dir)]
    if not all(plan.is_blocked for plan in plans):
        return ""
    return next((plan.obstacle_reason.cause for plan in plans if plan.obstacle_reason), "")


def has_worker(context: Context) -> bool | None:
    """Return whether a worker is running in this clone, or None if the caller cannot know."""
    if context.in_race or not is_package_present("workqueue"):
        return None
    return unsent_writes.has_worker(context.space)
