"""Adds the tasks of one period, all or none."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.core.log.draft import build_draft_id
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.fences import update_fences
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import build_state_edit
from waggle.workqueue.integration.target import Target
from waggle.workqueue.records.routines import RoutinePeriod
from waggle.workqueue.records.task_sets import TaskSetAdd
from waggle.workqueue.routines.period_text import describe_period
from waggle.workqueue.routines.schedules import Schedule
from waggle.workqueue.taskfile.list_plan import ImportStep
from waggle.workqueue.taskfile.set_import import build_set_drafts

KEEPER = Agent(name=f"{WORKER_NAME_PREFIX}routines")


class NewPeriod(Struct, frozen=True, kw_only=True):
    """A period that has no tasks yet."""

    schedule: Schedule
    version: str
    start_ms: int
    slot: str
    """Its name on every device, from which the ledger keys of its effects follow."""


def add_period(
    space: LocalSpace, target: Target, period: NewPeriod, stopped: Sequence[str]
) -> list[str]:
    """Add the tasks of `period` and return them, and drop the `stopped` ones of earlier periods.

    Raise `held`, `invalid` or `limit` if the log refuses them.
    """
    schedule = period.schedule

    def build_template(step: ImportStep) -> TaskAdd:
        return TaskAdd(
            title=step.item.title,
            base=target.commit,
            onto=target.name,
            tests=() if step.item.wants_answer else step.item.tests,
            wants_answer=step.item.wants_answer,
            orders_effect=bool(step.item.agent),  # a person has approved the target's file
        )

    context = describe_period(space, schedule, period.start_ms)
    drafts = build_set_drafts(schedule.steps, period.slot, build_template, context)
    count = len(drafts)
    bodies: list[Body] = [
        TaskSetAdd(slot=period.slot, tasks=tuple(map(build_draft_id, range(count)))),
        RoutinePeriod(
            name=schedule.name,
            period_ms=period.start_ms,
            version=period.version,
            set=build_draft_id(count),
        ),
        *(build_state_edit(space.refresh_view(), task, "dropped") for task in stopped),
    ]
    written = space.append_linked([*drafts, *(Draft(body=body) for body in bodies)], KEEPER)
    tasks = [item.id for item in written[:count]]
    update_fences(space, tasks)
    return tasks
