"""Observes which tasks are stopped or have lost a dependency, and since when."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Mapping

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.ids import get_writer_name
from waggle.core.log.journal.identity import get_user_name
from waggle.core.log.space import LocalSpace
from waggle.core.state import task_lists
from waggle.core.state.task_lists import TaskDependency
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.workqueue.attention.facts import StuckTask, TaskStop


def read_stops(space: LocalSpace, environ: Mapping[str, str]) -> dict[str, TaskStop]:
    """Return the last stop of each task that is stopped. `environ` says who the user is."""
    view = space.read_snapshot()
    if not view.has_entries("steering"):
        return {}
    from waggle.agents.records.steering import read_stop_writers  # slow to load

    # An entry has only a name. Any other than the user's may be an agent's, and is news to them.
    user = get_user_name(environ)
    return {
        task: TaskStop(timestamp_to_millis(at), is_by_user=get_writer_name(writer) == user)
        for task, (writer, at) in read_stop_writers(view).items()
    }


def read_budget_notes(space: LocalSpace) -> dict[str, str]:
    """Return the note of each task's last run on a trusted device, if a budget has paused it."""
    view = space.read_snapshot()
    if not view.has_entries("runs"):
        return {}
    from waggle.agents.records.runs import read_budget_pauses  # slow to load

    pauses = read_budget_pauses(view.db)
    return {task: note for task, replica, note in pauses if view.trusts(replica)}


def iter_stuck_tasks(space: LocalSpace) -> Iterator[StuckTask]:
    """Yield the open tasks that depend on a task that nobody can work on."""
    db = space.refresh_view()
    for task in task_lists.list_stuck_tasks(db, -1):
        dependencies = task_lists.list_dependencies(db, task.id)
        if gone := [other for other in dependencies if other.state not in {"open", "done"}]:
            needed_at = read_task_fields(db, task.id, "depends")["depends"].latest_head.at
            lost_at = min(_find_loss_time(db, other) for other in gone)
            known = list_tasks_by_id(db, [gone[0].id])
            yield StuckTask(
                task,
                gone,
                since_ms=timestamp_to_millis(max(needed_at, lost_at)),
                gone_title=known[0].body.title if known else "",
                has_change=_has_usable_change(space, task),
            )


def _has_usable_change(space: LocalSpace, task: Task) -> bool:
    """Return whether `task` has a current change that has neither failed nor been rejected."""
    if task.body.wants_answer:
        return False
    from waggle.core.winners.leaderboard import rank_candidates  # slow to load

    for place in rank_candidates(space, task.id).places:
        change = place.candidate
        if change.is_outdated or change.rejected is not None or change.verdict is None:
            continue
        if change.verdict.is_accepted or change.verdict.kind == "needs_review":
            return True
    return False


def _find_loss_time(db: sqlite3.Connection, dependency: TaskDependency) -> int:
    """Return the timestamp at which `dependency` was lost at the earliest, or 0."""
    if dependency.state == "unknown":
        return 0
    fields = read_task_fields(db, dependency.id)
    if dependency.state == "dropped":
        return fields["state"].latest_head.at
    # The view has no time for a removal. But only an edit restores a task for another removal.
    return max(field.latest_head.at for field in fields.values())
