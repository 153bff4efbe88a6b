"""Reads whether the periods that have open tasks are still wanted.

The keeper drops the others. A device that is about to start an effect asks here as well, and the
answer follows from its own clock and target. It therefore does not matter which of them acts first.
"""

from __future__ import annotations

from contextlib import suppress
from functools import cached_property

from waggle.agents.records.steering import list_task_messages
from waggle.base.errors import InvalidError, WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.ledger.requests import get_last_decision_ms
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_tasks import build_effect_key, list_task_requests
from waggle.core.state.fields import is_bookkeeping
from waggle.core.state.tasks import Task, read_task_fields
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.records.routines import RoutineVersion, list_versions
from waggle.workqueue.routines import drops, history, rule
from waggle.workqueue.routines.effect_progress import EffectProgress, read_effect_progress
from waggle.workqueue.routines.history import OpenPeriod, Period
from waggle.workqueue.routines.schedules import Schedule, Schedules, read_schedules
from waggle.workqueue.routines.versions import add_mistyped_schedules, read_listing


class LapseReader:
    """Reads the open periods of one target. Use a new one after the log has changed."""

    def __init__(self, space: LocalSpace, target: Target, known: Schedules | None = None) -> None:
        """Store the dependencies. `known` saves reading the schedules of `target` again."""
        self._space = space
        self._view = space.read_snapshot()
        self._target = target
        self._known = known

    @cached_property
    def periods(self) -> list[OpenPeriod]:
        """The periods on the target that have an open task, newest first."""
        return [
            item
            for item in history.list_open_periods(self._view)
            if find_task_target(self._space, item.period.tasks[0].id) == self._target.name
        ]

    @cached_property
    def effects(self) -> dict[str, EffectProgress]:
        """The progress of their effects, by task."""
        tasks = (task for item in self.periods for task in item.period.tasks)
        return read_effect_progress(self._view, tasks)

    def find_period(self, task: str) -> OpenPeriod | None:
        """Return the open period that has `task`, if any."""
        return self._periods_by_task.get(task)

    def read_facts(self, item: OpenPeriod) -> rule.LapseFacts:
        """Return what decides whether the period `item` is still wanted."""
        period, current = item.period, self._list_current_versions(item)
        schedules = self._schedules
        is_on_target = schedules is None or item.name in {*schedules.valid, *schedules.problems}
        valid = schedules.valid.get(item.name) if schedules else None
        schedule = valid or self._read_recorded_schedule(item.name, current)
        effects = (self.effects[task.id] for task in period.tasks if task.id in self.effects)
        return rule.LapseFacts(
            listing=read_listing(self._space, self._target, current, is_on_target=is_on_target),
            is_late=schedule is not None and self._is_late(schedule, period),
            is_replaced=valid is not None and self._is_replaced(valid, current, period),
            has_started=any(effect.has_started for effect in effects)
            or drops.was_restored(self._view, period),
        )

    def format_start(self, item: OpenPeriod) -> str:
        """Return when the period `item` began in its routine's zone, or "" if that is unknown."""
        schedule = self._schedules.valid.get(item.name) if self._schedules else None
        return schedule.timing.format_time(item.period.start_ms) if schedule else ""

    def find_overtaken_ms(self, item: OpenPeriod) -> int:
        """Return when the routine went on from the period `item` to a later one, or 0."""
        now_ms = self._space.runtime.now_ms()
        return history.find_overtaken_ms(self._view, item.name, item.period.start_ms, now_ms)

    def read_effect_times(self, item: OpenPeriod, task: Task) -> rule.EffectTimes:
        """Return what decides whether the effect `task` may start after the period `item`."""
        effect = self.effects.get(task.id)
        requests = list_task_requests(self._view, build_effect_key(task))
        decisions = [get_last_decision_ms(self._space, request.id) for request in requests]
        decisions += [self._read_resumed_ms(task), effect.resolved_ms if effect else 0]
        return rule.EffectTimes(
            overtaken_ms=self.find_overtaken_ms(item),
            decided_ms=max(decisions),
            attempted_ms=effect.last_attempt_ms if effect else 0,
        )

    # --- the schedule ----------------------------------------------------------------------------

    @cached_property
    def _periods_by_task(self) -> dict[str, OpenPeriod]:
        return {task.id: item for item in self.periods for task in item.period.tasks}

    @cached_property
    def _versions(self) -> list[RoutineVersion]:
        return list_versions(self._view)

    @cached_property
    def _schedules(self) -> Schedules | None:
        """The schedules on the target, or None if its file cannot be read."""
        try:
            schedules = self._known or read_schedules(self._space.repository, self._target.commit)
        except InvalidError:  # the keeper and `status` report that
            return None
        return add_mistyped_schedules(self._target, schedules, self._versions)

    def _list_current_versions(self, item: OpenPeriod) -> list[RoutineVersion]:
        current = history.list_current_versions(self._versions, self._target.name, item.name)
        # A target that was renamed has no versions under its new name.
        return current or [version for version in self._versions if version.id == item.version]

    def _read_recorded_schedule(self, name: str, current: list[RoutineVersion]) -> Schedule | None:
        """Return the last valid schedule, so that a typo does not lift its `max_delay`."""
        for version in reversed(current):
            with suppress(WaggleError):  # this clone may lack the commit
                return read_schedules(self._space.repository, version.body.commit).valid.get(name)
        return None

    # --- the clock -------------------------------------------------------------------------------

    def _is_late(self, schedule: Schedule, period: Period) -> bool:
        now_ms = self._space.runtime.now_ms()
        if not schedule.is_too_late(period.start_ms, now_ms):
            return False
        resumed_ms = max(map(self._read_resumed_ms, period.tasks))
        was_resumed_late = schedule.is_too_late(period.start_ms, resumed_ms)
        return not was_resumed_late or schedule.is_too_late(resumed_ms, now_ms)

    def _is_replaced(
        self, schedule: Schedule, current: list[RoutineVersion], period: Period
    ) -> bool:
        since_ms = history.find_start_ms(current, schedule)
        if not schedule.replaces or since_ms is None:  # a new timing has had no period yet
            return False
        after_ms = max(period.start_ms, since_ms, *map(self._read_resumed_ms, period.tasks))
        next_ms = schedule.timing.find_next_ms(after_ms)
        return next_ms is not None and next_ms <= self._space.runtime.now_ms()

    def _read_resumed_ms(self, task: Task) -> int:
        """Return when a person last reopened `task` or sent it a message, or 0."""
        times = [message.at for message in list_task_messages(self._view, task.id)]
        state = read_task_fields(self._view.db, task.id, "state")["state"].latest_head
        is_reopened = task.state == "open" and state.id != task.id
        if is_reopened and not is_bookkeeping("state", state) and self._view.may_decide(state.by):
            times.append(state.at)
        return timestamp_to_millis(max(times, default=0))
