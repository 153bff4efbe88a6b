"""What became of each period of a routine, as the log shows it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, islice
from typing import Literal

from msgspec import Struct

from waggle.agents.records.agent_questions import find_accepted_reply
from waggle.base.utils.clock import DRIFT_MS_MAX, timestamp_to_millis
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.task_lists import map_open_tasks_to_blockers
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.workqueue.integration.surplus_sets import (
    find_kept_set,
    find_surplus_sets,
    may_fill_slot,
)
from waggle.workqueue.records import routines, task_sets
from waggle.workqueue.records.routines import RoutineVersion
from waggle.workqueue.routines.schedules import Schedule

RECENT_PERIODS = 8
"""Devices that were apart can each have a say on a period before the latest one."""
PeriodState = Literal["due", "unfinished", "done", "failed", "dropped", "skipped", "missed"]
"""`due` is the latest period until a device adds it. It is `missed` once the next one begins,
or `max_delay` has passed.
"""
_MANUAL_MARK = " now "


class Period(Struct, frozen=True, kw_only=True):
    """One period of a routine."""

    start_ms: int
    state: PeriodState
    task_set: str = ""
    tasks: tuple[Task, ...] = ()
    failure: str = ""
    is_manual: bool = False
    """Whether a person has asked for it, outside the schedule."""

    def list_open_tasks(self) -> list[Task]:
        return [task for task in self.tasks if task.visible and task.state == "open"]


class OpenPeriod(Struct, frozen=True):
    """A period with an open task, and the routine and the version that it belongs to."""

    name: str
    version: str
    period: Period


def name_slot(schedule: Schedule, start_ms: int) -> str:
    """Return the name that all devices give to the period of `schedule` at `start_ms`."""
    return f"routine {schedule.name} {schedule.timing.name_period(start_ms)}"


def find_next_start_ms(view: ViewSnapshot, schedule: Schedule, now_ms: int) -> int | None:
    """Return when the next period of `schedule` begins that will get tasks, if any does."""
    starts = schedule.timing.iter_later_ms(now_ms)
    return next((start for start in starts if not _has_had_its_turn(view, schedule, start)), None)


def _has_had_its_turn(view: ViewSnapshot, schedule: Schedule, start_ms: int) -> bool:
    """Return whether a period at that local time has tasks, perhaps from an earlier time zone."""
    return not may_fill_slot(view, name_slot(schedule, start_ms))


def name_manual_slot(name: str, token: str) -> str:
    """Return the name of the period of the routine `name` that a person asks for with `token`."""
    return f"routine {name}{_MANUAL_MARK}{token}"


def list_current_versions(
    versions: Sequence[RoutineVersion], onto: str, name: str
) -> list[RoutineVersion]:
    """Return those `versions` of the schedule `name` on `onto` that no other has replaced."""
    named = [item for item in versions if (item.body.onto, item.body.name) == (onto, name)]
    replaced = {older for item in named for older in item.body.over}
    return [item for item in named if item.id not in replaced]


def find_start_ms(current: Sequence[RoutineVersion], schedule: Schedule) -> int | None:
    """Return since when `schedule` has had its timing, if one of its `current` versions has it."""
    same = (item.body for item in current if item.body.timing == schedule.timing_digest)
    return min((version.since_ms for version in same), default=None)


def iter_recorded_periods(
    view: ViewSnapshot, name: str, *, only_added: bool = False
) -> Iterator[Period]:
    """Yield the periods of the routine `name` that were added or skipped, newest first."""
    surplus = find_surplus_sets(view)
    for start_ms, ids in routines.iter_recorded_periods(view, name, only_added=only_added):
        added = [set_id for set_id in ids if set_id]
        # A device that skipped the period may not have known what another one did.
        if added and (kept := find_kept_set(task_sets.list_sets_by_id(view, added), surplus)):
            yield _read_added_period(view, start_ms, kept)
        elif len(added) < len(ids):
            yield Period(start_ms=start_ms, state="skipped")


def list_recent_periods(view: ViewSnapshot, name: str) -> list[Period]:
    """Return the last few periods that have tasks, after the latest one if that was skipped."""
    latest = islice(iter_recorded_periods(view, name), 1)
    added = islice(iter_recorded_periods(view, name, only_added=True), RECENT_PERIODS)
    return [*(period for period in latest if period.state == "skipped"), *added]


def list_open_periods(view: ViewSnapshot) -> list[OpenPeriod]:
    """Return the periods of all routines that have an open task, however old, newest first."""
    if not view.has_entries(routines.ROUTINE_FOLD.name):
        return []
    sets = task_sets.list_sets_of_tasks(view, map_open_tasks_to_blockers(view.db))
    if not sets:
        return []
    surplus = find_surplus_sets(view)
    kept = {item.id: item for item in sets if find_kept_set([item], surplus)}
    return [
        OpenPeriod(
            item.name, item.version, _read_added_period(view, item.start_ms, kept[item.task_set])
        )
        for item in routines.list_periods_of_sets(view, kept)
    ]


def find_last_done_period(view: ViewSnapshot, name: str) -> Period | None:
    """Return the latest period of the routine `name` whose tasks are all done."""
    added = iter_recorded_periods(view, name, only_added=True)
    return next((period for period in added if period.state == "done"), None)


def _read_added_period(view: ViewSnapshot, start_ms: int, task_set: task_sets.TaskSet) -> Period:
    tasks = tuple(list_tasks_by_id(view.db, task_set.tasks))
    failure = ""
    state: PeriodState = "done"
    if not all(task.state == "done" for task in tasks):
        failure = routines.find_failure_reason(view, task_set.id)
        if failure:
            state = "failed"
        elif any(task.visible and task.state == "open" for task in tasks):
            state = "unfinished"
        else:
            state = "dropped"
    return Period(
        start_ms=start_ms,
        state=state,
        task_set=task_set.id,
        tasks=tasks,
        failure=failure,
        is_manual=_MANUAL_MARK in task_set.slot.removeprefix("routine "),
    )


def has_later_period(periods: Iterable[Period], start_ms: int, now_ms: int) -> bool:
    """Return whether one of `periods` began after `start_ms`."""
    starts = (period.start_ms for period in periods)
    return any(other > start_ms and _is_plausible(other, now_ms) for other in starts)


def find_overtaken_ms(view: ViewSnapshot, name: str, start_ms: int, now_ms: int) -> int:
    """Return when the first period of the routine `name` after `start_ms` got its tasks, or 0."""
    later = routines.iter_later_sets(view, name, start_ms)
    for later_ms, rows in groupby(later, lambda row: row[0]):
        if not _is_plausible(later_ms, now_ms):
            break
        added_at = {set_id: at for _, set_id, at in rows}
        if find_kept_set(task_sets.list_sets_by_id(view, added_at), find_surplus_sets(view)):
            # A person may have seen a set that has given way since.
            return timestamp_to_millis(min(added_at.values()))
    return 0


def _is_plausible(start_ms: int, now_ms: int) -> bool:
    # A period far ahead comes from a wrong clock, and must not stop the routine until then.
    return start_ms <= now_ms + DRIFT_MS_MAX


def list_periods(
    view: ViewSnapshot, schedule: Schedule, since_ms: int, now_ms: int, limit: int
) -> list[Period]:
    """Return the latest periods of `schedule`, newest first, with those that no device has seen."""
    recorded = islice(iter_recorded_periods(view, schedule.name), limit)
    periods = {item.start_ms: item for item in recorded}
    for start_ms in islice(schedule.timing.iter_past_ms(since_ms, now_ms), limit):
        if start_ms not in periods and _has_had_its_turn(view, schedule, start_ms):
            continue
        is_latest = not has_later_period(periods.values(), start_ms, now_ms)
        is_due = is_latest and not schedule.is_too_late(start_ms, now_ms)
        periods.setdefault(start_ms, Period(start_ms=start_ms, state="due" if is_due else "missed"))
    return sorted(periods.values(), key=lambda period: -period.start_ms)[:limit]


def find_no_change_reply(view: ViewSnapshot, period: Period) -> str:
    """Return the last reply that has completed a task of `period` in place of a change, or ""."""
    for task in reversed(period.tasks):
        if reply := find_accepted_reply(view, task.id):
            return reply.offered_text
    return ""


def read_last_change_ms(view: ViewSnapshot, period: Period) -> int:
    """Return when the state of one of the tasks of `period` was last set."""
    states = (read_task_fields(view.db, task.id, "state")["state"] for task in period.tasks)
    return timestamp_to_millis(max((state.latest_head.at for state in states), default=0))
