"""Keep one set of tasks for each slot, when devices have filled it while they were apart.

A set that has been acted on stays, or else one on which a person has decided, or else the one that
has come furthest, and among equals the earliest. The tasks of the others count as dropped as soon
as the entries meet. Only a set's own device removes them, unless the other set is finished, because
a third device may not know how far either has come.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct

from waggle.base.utils.grouping import group_by
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.effects import list_reports
from waggle.core.state.fields import list_current_writes
from waggle.core.state.task_entries import SUPERSEDED_MAX, TaskRemove
from waggle.core.state.tasks import list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates
from waggle.workqueue.integration.set_decisions import find_decided_task
from waggle.workqueue.records import routines, task_sets
from waggle.workqueue.records.branch import filter_landed_or_landing
from waggle.workqueue.records.task_sets import TaskSet, TaskSetWithdraw

WATCHED_WITHDRAWALS = 16
SETS_PER_SLOT_MAX = 2
"""Devices that trust different ones could otherwise withdraw and add a set over and over."""


class SetProgress(Struct, frozen=True, kw_only=True):
    """How far the tasks of a set have come."""

    is_acted_on: bool = False
    """Whether one of its effects has started or one of its changes has landed."""
    closed: frozenset[str] = frozenset()
    attempted: int = 0
    """How many of its tasks have a candidate."""


class SurplusSet(Struct, frozen=True, kw_only=True):
    """A set that gives way."""

    task_set: TaskSet
    tasks: tuple[str, ...]
    """Its tasks that have yet to be removed."""
    is_final: bool
    """Whether no later entry can make it the one that stays."""


def choose_set(
    rivals: Sequence[TaskSet], progress: Mapping[str, SetProgress], decided: Collection[str]
) -> TaskSet:
    """Return which of the `rivals` for one slot stays, given the `progress` of each by its id.

    `decided` are the ids of those on which a person has decided.
    """

    def rank(rival: TaskSet) -> tuple[bool, bool, int, int, int, str]:
        made = progress[rival.id]
        is_decided = rival.id in decided
        return made.is_acted_on, is_decided, len(made.closed), made.attempted, -rival.at, rival.id

    return max(rivals, key=rank)


def find_surplus_sets(view: ViewSnapshot) -> dict[str, SurplusSet]:
    """Return the sets that give way, by id. One that was withdrawn long ago may be left out."""
    if not view.has_entries(task_sets.TASK_SET_FOLD.name):
        return {}
    surplus = {}
    for outdated in task_sets.list_sets_by_id(view, routines.list_outdated_sets(view)):
        if not (outdated.is_withdrawn or _read_progress(view, outdated).is_acted_on):
            surplus[outdated.id] = _describe_surplus(view, outdated, is_final=True)
    current = (item for item in task_sets.list_rival_sets(view) if item.id not in surplus)
    for rivals in group_by(current, lambda rival: rival.slot).values():
        progress = {rival.id: _read_progress(view, rival) for rival in rivals}
        decided = {rival.id for rival in rivals if find_decided_task(view, rival)}
        kept = choose_set(rivals, progress, decided)
        is_finished = progress[kept.id].closed.issuperset(kept.tasks)
        for rival in rivals:
            if rival is not kept:
                surplus[rival.id] = _describe_surplus(view, rival, is_final=is_finished)
    # A concurrent edit, such as the completion of an effect, brings a removed task back.
    for withdrawn in task_sets.list_recently_withdrawn_sets(view, WATCHED_WITHDRAWALS):
        surplus[withdrawn.id] = _describe_surplus(view, withdrawn, is_final=True)
    _add_following_sets(view, surplus)
    return surplus


def _add_following_sets(view: ViewSnapshot, surplus: dict[str, SurplusSet]) -> None:
    """Add the sets that were made from a task of a surplus set, and the withdrawn ones."""
    is_final_by_task = {
        task: item.is_final for item in surplus.values() for task in item.task_set.tasks
    }
    for following in task_sets.list_following_sets(view):  # each comes after the one it follows
        if following.is_withdrawn or following.follows in is_final_by_task:
            is_final = following.is_withdrawn or is_final_by_task[following.follows or ""]
            surplus[following.id] = _describe_surplus(view, following, is_final=is_final)
            is_final_by_task.update(dict.fromkeys(following.tasks, is_final))


def _read_progress(view: ViewSnapshot, task_set: TaskSet) -> SetProgress:
    db = view.db
    tasks = list_tasks_by_id(db, task_set.tasks)
    results = [candidates.get_ids_by_number(db, task.id).values() for task in tasks]
    has_started_effect = any(
        report.body.starts and view.may_decide(report.replica)
        for report in list_reports(db, task_set.tasks)
    )
    landed = filter_landed_or_landing(view, [result for ids in results for result in ids])
    return SetProgress(
        is_acted_on=has_started_effect or bool(landed),
        closed=frozenset(task.id for task in tasks if task.state != "open" or not task.visible),
        attempted=sum(map(bool, results)),
    )


def _describe_surplus(view: ViewSnapshot, task_set: TaskSet, *, is_final: bool) -> SurplusSet:
    visible = [task.id for task in list_tasks_by_id(view.db, task_set.tasks) if task.visible]
    if visible and (progress := _read_progress(view, task_set)).is_acted_on:
        visible = [task for task in visible if task not in progress.closed]  # they have happened
    return SurplusSet(task_set=task_set, tasks=tuple(visible), is_final=is_final)


def find_kept_set(sets: Sequence[TaskSet], surplus: Collection[str]) -> TaskSet | None:
    """Return the one of a slot's `sets` that stays, or None if the slot has yet to be filled."""
    kept = (item for item in sets if not item.is_withdrawn and item.id not in surplus)
    return next(kept, None)


def may_fill_slot(view: ViewSnapshot, slot: str) -> bool:
    """Return whether this device may add a set for `slot`, because none has stayed."""
    sets = task_sets.list_sets_of_slot(view, slot)
    if sum(item.replica == view.replica for item in sets) >= SETS_PER_SLOT_MAX:
        return False
    return not sets or find_kept_set(sets, find_surplus_sets(view)) is None


def withdraw_surplus_sets(space: LocalSpace, by: Agent) -> list[str]:
    """Withdraw the surplus sets that this device may withdraw, and return the removed tasks."""
    if space.is_enrolled:
        return []
    view = space.read_snapshot()
    bodies: list[Body] = []
    removed: list[str] = []
    for item in find_surplus_sets(view).values():
        if not (item.is_final or item.task_set.replica == space.replica):
            continue
        if not item.task_set.is_withdrawn:
            bodies.append(TaskSetWithdraw(set=item.task_set.id))
        bodies += [build_removal(view, task) for task in item.tasks]
        removed += item.tasks
    if bodies:
        space.append_all([Draft(body=body) for body in bodies], by)
    return removed


def build_removal(view: ViewSnapshot, task: str) -> TaskRemove:
    """Return the entry that removes `task` as this device sees it."""
    seen = tuple(write.id for write in list_current_writes(read_task_fields(view.db, task)))
    return TaskRemove(task=task, over=seen[:SUPERSEDED_MAX])
