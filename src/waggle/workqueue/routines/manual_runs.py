"""Adds a period of a routine now, because a person asks for it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from hashlib import blake2b

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.sqlite import hold_lock
from waggle.base.utils.text import format_truncated_list, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.start_gate import build_block_error, find_start_block
from waggle.workqueue.integration.target import Target
from waggle.workqueue.records import task_sets
from waggle.workqueue.records.routines import list_versions
from waggle.workqueue.routines import drops, history, rule
from waggle.workqueue.routines.keeper import LOCK, RoutineKeeper
from waggle.workqueue.routines.lapses import LapseReader
from waggle.workqueue.routines.period_writer import NewPeriod, add_period
from waggle.workqueue.routines.schedules import Schedule, Schedules, read_schedules
from waggle.workqueue.routines.service import build_snapshot_taker
from waggle.workqueue.settings.policy_file import POLICY_FILE

LOCK_WAIT_MS = 30_000
_MINUTE_MS = 60_000
_NOT_RUN = "the routine was not run"


def require_schedule(schedules: Schedules, target: Target, name: str) -> Schedule:
    """Return the schedule `name` of `target`, or raise `not_found` or `invalid`."""
    if name in schedules.valid:
        return schedules.valid[name]
    if name in schedules.problems:
        raise WaggleError(
            "invalid",
            f"{_NOT_RUN}, because its schedule is invalid: {schedules.problems[name]}",
            f"Correct {POLICY_FILE}, commit that to {target.name}, and push it if that branch has "
            "a remote.",
        )
    next_step = f"To define it, add that table to {POLICY_FILE} and commit it to {target.name}."
    if target.remote:
        next_step += " Then push it."
    if schedules.valid:
        next_step += (
            " The routines on that branch are: "
            f"{format_truncated_list(sorted(schedules.valid), 10)}."
        )
    raise WaggleError(
        "not_found",
        f"{_NOT_RUN}: {target.name} has no [schedules.{sanitize_line(name)}]",
        next_step,
    )


class ManualRun:
    """One request to run the routine `name` on the freshly fetched `target`."""

    def __init__(
        self, space: LocalSpace, target: Target, name: str, report: Callable[[str], None]
    ) -> None:
        """Raise unless `target` has that routine. `report` gets what else is done on the way."""
        self._space = space
        self._target = target
        self._report = report
        self._keeper = RoutineKeeper(space, report, report, is_staggered=False)
        self._schedules = self._keeper.load_schedules(target) or read_schedules(
            space.repository, target.commit
        )
        self.schedule = require_schedule(self._schedules, target, name)

    def add_tasks(self, environ: Mapping[str, str], key: str | None) -> list[str]:
        """Add the period and return its tasks. With an earlier `key`, only return that call's."""
        space, schedule = self._space, self.schedule
        with hold_lock(space.store_dir, LOCK, wait_ms=LOCK_WAIT_MS):
            start_ms = self._choose_start_ms()
            request = f"{space.replica} {key or start_ms}".encode()
            slot = history.name_manual_slot(schedule.name, blake2b(request).hexdigest()[:16])
            if earlier := task_sets.list_sets_of_slot(space.read_snapshot(), slot):
                return list(earlier[0].tasks)
            if block := find_start_block(space):
                raise build_block_error(block, _NOT_RUN, "not_run")
            self._keeper.catch_up(self._target, self._schedules, is_fetched=True)
            version = self._require_version()
            stopped = self._clear_earlier_periods(environ)
            period = NewPeriod(schedule=schedule, version=version, start_ms=start_ms, slot=slot)
            return add_period(space, self._target, period, stopped)

    def _choose_start_ms(self) -> int:
        """Return the current time, but none that another period has or that cron can name."""
        recorded = history.list_recent_periods(self._space.read_snapshot(), self.schedule.name)
        taken = {period.start_ms for period in recorded}
        start_ms = self._space.runtime.now_ms()
        while start_ms in taken or start_ms % _MINUTE_MS == 0:
            start_ms += 1
        return start_ms

    def _require_version(self) -> str:
        target, schedule = self._target, self.schedule
        versions = list_versions(self._space.read_snapshot())
        current = history.list_current_versions(versions, target.name, schedule.name)
        if {version.body.digest for version in current} != {schedule.digest}:
            raise WaggleError(
                "not_run",
                f"{_NOT_RUN}, because another device has recorded a version of it that this "
                f"clone's {target.name} lacks",
                f"Update {target.name} in this clone, and try it again.",
            )
        return current[0].id

    def _clear_earlier_periods(self, environ: Mapping[str, str]) -> tuple[str, ...]:
        """Treat the earlier periods as a scheduled one would, and return their stopped tasks."""
        space, schedule = self._space, self.schedule
        lapses = LapseReader(space, self._target, self._schedules)
        replaced = [
            task.id
            for item in lapses.periods
            if item.name == schedule.name
            and rule.decide_drop(replace(lapses.read_facts(item), is_replaced=schedule.replaces))
            for task in item.period.list_open_tasks()
        ]
        take_snapshot = build_snapshot_taker(space, self._target, environ)
        leftovers = self._keeper.read_leftovers(schedule, lapses, take_snapshot)
        # Because of this, repeating the command cannot pile up work.
        if unfinished := [task for task in leftovers.unfinished if task not in replaced]:
            task = shorten_id(unfinished[0])
            raise WaggleError(
                "not_run",
                f"{_NOT_RUN}, because task {task} of an earlier run has not finished",
                f"Wait for that task to finish, or give it up with `waggle task edit {task} "
                "--state dropped`. Then try again.",
            )
        if replaced:
            drops.drop_tasks(space, replaced, "replaced")
            self._report(
                f"waggle dropped the unfinished earlier run of the routine “{schedule.name}”, "
                "because this run replaces it."
            )
        return tuple(task for task in leftovers.stopped if task not in replaced)
