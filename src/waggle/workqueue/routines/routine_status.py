"""Each routine's recent periods and its next one. It loads little without routines."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Literal

from waggle.agents.records.costs import Cost
from waggle.base.errors import InvalidError
from waggle.base.utils.files import read_file
from waggle.base.utils.model import Model
from waggle.base.utils.text import sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.workqueue.records.routines import ROUTINE_FOLD, list_versions
from waggle.workqueue.settings.policy_file import POLICY_FILE, may_have_schedules

if TYPE_CHECKING:
    from waggle.workqueue.routines.schedules import Schedule
PERIODS_MAX = 100
COST_DAYS = 30
REPLY_CHARS_MAX = 200


class PeriodStatus(Model, frozen=True, kw_only=True):
    """What became of one period of a routine."""

    start_ms: int
    """When it began, in milliseconds since the epoch."""
    time: str
    """That time in the routine's zone."""
    state: Literal["due", "unfinished", "refused", "done", "failed", "dropped", "skipped", "missed"]
    """`skipped` if an earlier one was unfinished; `missed` if no device added it in time."""
    reason: str = ""
    """Why it is in that state, if there is more to say."""
    tasks: tuple[str, ...] = ()
    """The ids of the period's tasks."""
    open_tasks: tuple[str, ...] = ()
    """Those of them that are still open."""
    is_manual: bool = False
    """Whether a person has run it outside the schedule."""
    cost_microusd: int | None = None
    """What its agents have reported, in millionths of a dollar. None if none has."""
    unpriced: int = 0
    """How many runs and queries that cost leaves out, because their own is not known."""


class RoutineStatus(Model, frozen=True, kw_only=True):
    """A schedule on the target, as it was last fetched."""

    name: str
    """The name of the routine, as in `[schedules.NAME]`."""
    problem: str = ""
    """Why it does not run, and what to do."""
    cron: str = ""
    """Its schedule, as a cron expression."""
    timezone: str = ""
    """The time zone of that schedule."""
    is_started: bool = False
    """Whether a worker or `up` has seen it. No earlier period runs."""
    next_ms: int | None = None
    """When its next period begins, in milliseconds since the epoch."""
    next: str = ""
    """When its next period begins, in its zone."""
    periods: tuple[PeriodStatus, ...] = ()
    """Its latest periods, newest first."""
    last_done_ms: int = 0
    """When the latest period began that has succeeded, or 0 if none has."""
    cost: Cost | None = None
    """What its agents have cost in the last 30 days. None if none has run."""
    last_reply: str = ""
    """The start of what an agent of its last run replied in place of a change. It is untrusted."""


def list_routine_statuses(space: LocalSpace) -> tuple[RoutineStatus, ...]:
    """Return the routines of the primary target, those with a problem first."""
    if not _may_have_routines(space):
        return ()
    # These load the cron library and the readers of task lists.
    from waggle.workqueue.integration.target import read_primary_target
    from waggle.workqueue.routines.schedules import describe_problem, read_schedules
    from waggle.workqueue.routines.versions import add_mistyped_schedules

    target = read_primary_target(space.repository)
    if target is None:
        return ()
    try:
        schedules = read_schedules(space.repository, target.commit)
    except InvalidError as error:
        return (
            RoutineStatus(
                name="", problem=f"No routine runs until you correct this error: {error.message}."
            ),
        )
    schedules = add_mistyped_schedules(target, schedules, list_versions(space.read_snapshot()))
    invalid = (
        RoutineStatus(name=name, problem=describe_problem(name, problem))
        for name, problem in schedules.problems.items()
    )
    valid = (_read_status(space, target.name, item) for item in schedules.valid.values())
    return (*invalid, *valid)


def _may_have_routines(space: LocalSpace) -> bool:
    """Return whether the log or the working tree has a sign of one, which is quick to find out."""
    if space.read_snapshot().has_entries(ROUTINE_FOLD.name):
        return True
    path = os.path.join(space.repository.work_tree or os.devnull, POLICY_FILE)
    return os.path.isfile(path) and may_have_schedules(read_file(path))


def _read_status(space: LocalSpace, onto: str, schedule: Schedule) -> RoutineStatus:
    from waggle.workqueue.integration.set_decisions import (
        describe_decided_copy,
        list_decided_copies,
    )
    from waggle.workqueue.routines import drops, history
    from waggle.workqueue.routines.spending import read_spending
    from waggle.workqueue.scheduling.task_outcomes import list_refused_tasks

    refused = list_refused_tasks(space)
    view, now_ms, timing = space.read_snapshot(), space.runtime.now_ms(), schedule.timing
    current = history.list_current_versions(list_versions(view), onto, schedule.name)
    since_ms = history.find_start_ms(current, schedule)
    periods = history.list_periods(view, schedule, since_ms or now_ms, now_ms, PERIODS_MAX)
    next_ms = history.find_next_start_ms(view, schedule, now_ms)
    last_done = history.find_last_done_period(view, schedule.name)
    last_run = next((period for period in periods if period.tasks), None)
    reply = history.find_no_change_reply(view, last_run) if last_run else ""
    # The copy that stays may have been sent before a person's decision on the other one arrived.
    copies = list_decided_copies(view, [task.id for task in last_run.tasks]) if last_run else []
    warning = describe_decided_copy(copies[0]) if copies else ""
    spending = read_spending(
        view,
        schedule.name,
        recent_ms=now_ms - COST_DAYS * 24 * 3_600_000,
        oldest_ms=periods[-1].start_ms if periods else now_ms,
    )
    return RoutineStatus(
        name=schedule.name,
        cost=spending.recent,
        last_done_ms=last_done.start_ms if last_done else 0,
        last_reply=sanitize_line(reply, REPLY_CHARS_MAX),
        cron=timing.cron,
        timezone=timing.zone.key,
        is_started=since_ms is not None,
        next_ms=next_ms,
        next=timing.format_time(next_ms) if next_ms else "",
        periods=tuple(
            PeriodStatus(
                start_ms=period.start_ms,
                time=timing.format_time(period.start_ms),
                state="refused"
                if any(task.id in refused for task in period.tasks)
                else period.state,
                reason=period.failure
                or drops.explain_drop(view, period)
                or (warning if period is last_run else ""),
                tasks=tuple(task.id for task in period.tasks),
                open_tasks=tuple(task.id for task in period.list_open_tasks()),
                is_manual=period.is_manual,
                cost_microusd=spending.get_period_cost(period.start_ms).cost_microusd,
                unpriced=spending.get_period_cost(period.start_ms).unpriced,
            )
            for period in periods
        ),
    )
