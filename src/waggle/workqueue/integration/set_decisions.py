"""Whether a person has decided anything about a set of tasks, which must not get lost with it."""

from __future__ import annotations

from collections.abc import Collection

from waggle.agents.records.agent_questions import list_questions
from waggle.agents.records.remarks import list_review_comments
from waggle.agents.records.steering import list_stops, list_task_messages
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import shorten_id
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import fields
from waggle.core.state.effect_tasks import is_effect_writer, is_foreign_write
from waggle.core.state.effects import list_reports, list_unverified_decisions
from waggle.core.state.task_entries import FIELDS
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes.rulings import filter_tasks_with_decisions
from waggle.workqueue.records import routines, task_sets
from waggle.workqueue.records.task_sets import TaskSet


def find_decided_task(view: ViewSnapshot, task_set: TaskSet) -> str | None:
    """Return a task of `task_set`, or of a set made from it, on which a person has acted."""
    sets = [task_set]
    for following in task_sets.list_following_sets(view):  # each comes after the one it follows
        if any(following.follows in earlier.tasks for earlier in sets):
            sets.append(following)
    for item in sets:
        for task in list_tasks_by_id(view.db, item.tasks):
            # Workers remove tasks only when they withdraw the whole set.
            is_removed_by_person = not task.visible and not item.is_withdrawn
            if is_removed_by_person or _has_decision(view, task):
                return task.id
    return None


def list_decided_copies(view: ViewSnapshot, tasks: Collection[str]) -> list[str]:
    """Return a decided task of each set whose place the set of one of `tasks` has taken."""
    decided = []
    for own in task_sets.list_sets_of_tasks(view, tasks):
        decided += [find_decided_task(view, copy) for copy in _list_copies(view, own)]
    return list(dict.fromkeys(filter(None, decided)))


def list_copied_tasks(view: ViewSnapshot, task: str) -> list[str]:
    """Return the tasks of the other sets that were made for the same round or period as `task`."""
    return [
        other
        for own in task_sets.list_sets_of_tasks(view, [task])
        for copy in _list_copies(view, own)
        for other in copy.tasks
    ]


def _list_copies(view: ViewSnapshot, own: TaskSet) -> list[TaskSet]:
    copies = task_sets.list_sets_of_slot(view, own.slot) + _list_outdated_neighbors(view, own)
    return [copy for copy in copies if copy.id != own.id]


def _list_outdated_neighbors(view: ViewSnapshot, own: TaskSet) -> list[TaskSet]:
    """Return the sets of a replaced schedule with no other period between them and `own`.

    If the time of a routine has changed, the same day's report has another slot.
    """
    outdated = routines.list_outdated_sets(view)
    neighbors = []
    for period in routines.list_periods_of_sets(view, [own.id]):
        for other in routines.list_periods_of_sets(view, outdated):
            first_ms, last_ms = sorted((period.start_ms, other.start_ms))
            later = routines.iter_later_sets(view, period.name, first_ms - 1)
            rivals = (
                start_ms
                for start_ms, task_set, _ in later
                if start_ms != period.start_ms and task_set not in outdated
            )
            rival_ms = next(rivals, None)
            if other.name == period.name and (rival_ms is None or rival_ms > last_ms):
                neighbors.append(other.task_set)
    return task_sets.list_sets_by_id(view, neighbors)


def describe_decided_copy(task: str) -> str:
    """Return the warning about a person's decision on the `task` of a set that has given way."""
    return (
        "The same tasks were created twice, for example by two devices that had not synced yet, "
        "and waggle removed the duplicates. You or someone else had made a decision on one of "
        f"the removed tasks ({shorten_id(task)}). That decision does not carry over, so please "
        "decide again here."
    )


def _has_decision(view: ViewSnapshot, task: Task) -> bool:
    if filter_tasks_with_decisions(view.db, [task.id]):
        return True
    if list_task_messages(view, task.id) or list_stops(view, task.id):
        return True
    if any(question.answer is not None for question in list_questions(view, task.id)):
        return True
    if any(_is_person(view, comment.by) for comment in list_review_comments(view.db, task.id)):
        return True
    return _has_decided_request(view, task) or _has_edit_by_person(view, task)


def _has_decided_request(view: ViewSnapshot, task: Task) -> bool:
    # A forged decision can only select between equal copies, or make an effect ask.
    requests = {report.body.request for report in list_reports(view.db, [task.id])}
    return any(list_unverified_decisions(view.db, request) for request in requests if request)


def _has_edit_by_person(view: ViewSnapshot, task: Task) -> bool:
    for field in FIELDS:
        for write in fields.list_field_history(view.db, task.id, field):
            # Counting answers and landing record progress under other names than a worker's.
            if field == "state" and fields.is_progress_report(write):
                continue
            if _is_person(view, write.by) and not is_foreign_write(write, task, view.may_decide):
                return True
    return False


def _is_person(view: ViewSnapshot, writer: str) -> bool:
    is_worker = get_writer_name(writer).startswith(fields.WORKER_NAME_PREFIX)
    return view.may_decide(writer) and not is_worker and not is_effect_writer(writer)
