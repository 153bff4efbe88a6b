"""One device's part in the routines of a target. There is no leader.

Each call derives everything from the log and the target, and writes in single transactions, so a
process can be killed at any point. The queue runs the tasks like any others.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache, partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import BusyError, HeldError, InvalidError, LimitError
from waggle.base.utils.repeats import limit_repeats
from waggle.base.utils.sqlite import hold_lock
from waggle.base.utils.text import (
    WITHHELD_TEXT,
    format_count,
    join_sentences,
    quote_title,
    sanitize_line,
)
from waggle.core.log.format.entry import Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.accepted_vector import join_accepted_head_ids
from waggle.core.state.start_gate import find_start_block
from waggle.workqueue.integration.surplus_sets import (
    may_fill_slot,
    withdraw_surplus_sets,
)
from waggle.workqueue.integration.target import Target
from waggle.workqueue.records.routines import (
    ROUTINE_FOLD,
    RoutineFailure,
    RoutinePeriod,
    RoutineVersion,
    list_versions,
)
from waggle.workqueue.routines import drops, history, rule
from waggle.workqueue.routines.effect_progress import read_effect_progress
from waggle.workqueue.routines.history import Period
from waggle.workqueue.routines.lapses import LapseReader
from waggle.workqueue.routines.leftovers import Leftovers, divide_open_tasks
from waggle.workqueue.routines.period_writer import KEEPER, NewPeriod, add_period
from waggle.workqueue.routines.schedules import (
    Schedule,
    Schedules,
    describe_problem,
    read_schedules,
)
from waggle.workqueue.routines.versions import (
    add_mistyped_schedules,
    build_version,
    find_changed_schedules,
    is_target_newer,
    may_target_be_behind,
)
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.task_outcomes import OutcomeReader

RETRY_MS = 60_000
"""What one sync did not settle must not cause another immediately."""
LAPSE_INTERVAL_MS = 10_000
"""How often the open periods are compared with the clock while nothing else changes."""
MISSED_COUNT_MAX = 1000
LOCK = "routines"

TakeSnapshot = Callable[[Collection[str]], Snapshot]
"""Returns a snapshot of the target that has the states of these open tasks."""


class _DuePeriod(NewPeriod, frozen=True, kw_only=True):
    since_ms: int


class _DueDrop(Struct, frozen=True):
    name: str
    start_ms: int
    cause: rule.DropCause
    tasks: tuple[str, ...]


class RoutineKeeper:
    """Records the schedules of a target, and adds, skips or drops their periods."""

    def __init__(
        self,
        space: LocalSpace,
        notify: Callable[[str], None],
        warn: Callable[[str], None],
        *,
        is_staggered: bool = True,
    ) -> None:
        """Store the dependencies. A process that is about to exit must not be `is_staggered`."""
        self._space = space
        self._notify = notify
        self._warn = limit_repeats(warn, space.runtime.now_ms)
        self._is_staggered = is_staggered
        self._read_schedules = lru_cache(1)(partial(read_schedules, space.repository))
        self._refused: dict[str, str] = {}
        """Why the log has refused the tasks of a schedule, by its digest."""
        self._left_undone: tuple[Hashable, int] = None, 0
        """What was still due after the last `advance`, and when that was."""
        self._known_drops: tuple[Hashable, tuple[_DueDrop, ...]] = None, ()
        """The drops that were due when this last looked, with the circumstances."""

    def load_schedules(self, target: Target) -> Schedules | None:
        """Return the schedules that this device runs on `target`, or None if it runs none."""
        if not target.is_primary:  # every branch has a copy of the file
            return None
        try:
            schedules = self._read_schedules(target.commit)
        except InvalidError as error:
            if self._space.read_snapshot().has_entries(ROUTINE_FOLD.name):
                self._warn(
                    f"No routine runs until you correct this error: {error.message}. Commit the "
                    f"correction to {target.name}, and push it if that branch has a remote."
                )
            return None
        if self._space.is_enrolled:
            if schedules.valid:
                self._warn(
                    "This worker does not start routines, because it is an invited worker. It "
                    "works on their tasks once another device has added them."
                )
            return None
        refused = {
            name: self._refused[schedule.digest]
            for name, schedule in schedules.valid.items()
            if schedule.digest in self._refused
        }
        valid = {name: item for name, item in schedules.valid.items() if name not in refused}
        schedules = replace(schedules, valid=valid, problems={**schedules.problems, **refused})
        return add_mistyped_schedules(target, schedules, self._list_versions())

    def summarize_due_work(self, target: Target) -> Hashable:
        """Return what `advance` would decide, for which the caller should sync first; or None."""
        schedules = self.load_schedules(target)
        if schedules is None:
            return None
        versions = self._list_versions()
        due: list[Hashable] = [
            (name, target.commit, *(item.id for item in current))
            for name, current in find_changed_schedules(target, schedules, versions).items()
        ]
        due += self._recall_due_drops(target, schedules)
        for period in self._list_latest_periods(target, schedules, versions):
            if not may_fill_slot(self._space.read_snapshot(), period.slot):
                continue  # the usual case, which needs no history
            # Whether an earlier period is unfinished only decides between adding and skipping.
            facts = self._read_facts(period, self._read_periods(period.schedule))
            if rule.decide_period(facts):
                due.append((period.schedule.name, period.start_ms))
        left, left_ms = self._left_undone
        if tuple(due) == left and 0 <= self._space.runtime.now_ms() - left_ms < RETRY_MS:
            return None
        return tuple(due) or None

    def find_next_due_ms(self, target: Target) -> int | None:
        """Return when this device next has to look at a period, if ever."""
        schedules = self.load_schedules(target) or Schedules()
        if not schedules.valid:
            return None
        stagger_ms = self._compute_stagger_ms()
        after_ms = self._space.runtime.now_ms() - stagger_ms
        starts = (item.timing.find_next_ms(after_ms) for item in schedules.valid.values())
        return min((start_ms + stagger_ms for start_ms in starts if start_ms), default=None)

    def advance(self, target: Target, take_snapshot: TakeSnapshot, *, is_fetched: bool) -> None:
        """Record changed schedules, drop the unwanted periods, and add or skip each latest one.

        `is_fetched` says whether `target` has been fetched since `summarize_due_work`.
        """
        schedules = self.load_schedules(target)
        if schedules is None:
            return
        # Another process in this clone is doing the same, and the caller will ask again.
        with suppress(BusyError), hold_lock(self._space.store_dir, LOCK, wait_ms=0):
            self.catch_up(target, schedules, is_fetched=is_fetched)
            for period in self._list_latest_periods(target, schedules, self._list_versions()):
                self._advance_period(target, schedules, period, take_snapshot)
        self._left_undone = None, 0
        self._left_undone = self.summarize_due_work(target), self._space.runtime.now_ms()

    def catch_up(self, target: Target, schedules: Schedules, *, is_fetched: bool) -> None:
        """Record changed schedules and drop the unwanted periods. The caller holds `LOCK`."""
        self._record_versions(target, schedules, is_fetched=is_fetched and not target.is_stale)
        for drop in list(self._iter_due_drops(target, schedules)):
            self._drop_period(schedules, drop)

    def tidy_up(self, target: Target) -> None:
        """Do what needs no sync: name invalid schedules, end removed ones, and undo mistakes."""
        schedules = self.load_schedules(target)
        withdraw_surplus_sets(self._space, KEEPER)
        if schedules is None:
            return
        for name, problem in schedules.problems.items():
            self._warn(describe_problem(name, problem))
        for drop in self._recall_due_drops(target, schedules):
            if drop.cause == "removed":  # otherwise an agent could start on it during the sync
                self._drop_period(schedules, drop)
        for name in sorted({version.body.name for version in self._list_versions()}):
            for period in history.list_recent_periods(self._space.read_snapshot(), name):
                drops.undo_mistaken_drops(self._space, period)

    def record_failures(self, target: Target, snapshot: Snapshot) -> None:
        """Record the periods that have failed as of `snapshot`."""
        for schedule in (self.load_schedules(target) or Schedules()).valid.values():
            with_open_tasks = history.list_open_periods(self._space.read_snapshot())
            own = (item.period for item in with_open_tasks if item.name == schedule.name)
            if unfinished := [period for period in own if period.state == "unfinished"]:
                reader = OutcomeReader(self._space, snapshot)
                self._record_failures(schedule, unfinished, reader)

    # --- versions --------------------------------------------------------------------------------

    def _list_versions(self) -> list[RoutineVersion]:
        view = self._space.read_snapshot()
        return list_versions(view) if view.has_entries(ROUTINE_FOLD.name) else []

    def _record_versions(self, target: Target, schedules: Schedules, *, is_fetched: bool) -> None:
        space, versions = self._space, self._list_versions()
        now_ms = space.runtime.now_ms()
        for name, current in find_changed_schedules(target, schedules, versions).items():
            own_commits = {
                version.body.commit
                for version in versions
                if (version.replica, version.body.name) == (space.replica, name)
            }
            facts = rule.VersionFacts(
                is_newer=is_target_newer(space, target, current),
                is_fetched=is_fetched,
                has_recorded_commit=target.commit in own_commits,
                is_removal=name not in schedules.valid,
                may_be_behind=may_target_be_behind(space, target, current),
            )
            if not rule.may_replace_version(facts):
                self._warn(
                    f"This device does not run the routine “{name}” for now, because its copy of "
                    f"{target.name} lacks the commit from which the routine was last recorded. "
                    f"Update {target.name} on this device."
                )
                continue
            schedule = schedules.valid.get(name)
            self._append(build_version(target, name, schedule, current, now_ms))
            if schedule is None:
                self._notify(
                    f"The routine “{name}” will not run again, because it is no longer in "
                    f".waggle.toml on {target.name}."
                )
            elif next_ms := history.find_next_start_ms(space.read_snapshot(), schedule, now_ms):
                self._notify(
                    f"The routine “{name}” will next run on {schedule.timing.format_time(next_ms)}."
                )

    # --- drops -----------------------------------------------------------------------------------

    def _drop_period(self, schedules: Schedules, drop: _DueDrop) -> None:
        drops.drop_tasks(self._space, drop.tasks, drop.cause)
        schedule = schedules.valid.get(drop.name)
        run = f"the {schedule.timing.format_time(drop.start_ms)} run" if schedule else "a run"
        self._notify(
            f"waggle dropped {run} of the routine “{drop.name}”, with "
            f"{format_count(len(drop.tasks), 'unfinished task')}, because "
            f"{drops.REASON_BY_CAUSE[drop.cause]}. You do not need to do anything."
        )

    def _recall_due_drops(self, target: Target, schedules: Schedules) -> tuple[_DueDrop, ...]:
        """Return the due drops, without reading every open period in each turn of a loop."""
        space = self._space
        interval = space.runtime.now_ms() // LAPSE_INTERVAL_MS
        circumstances = target.commit, join_accepted_head_ids(space.refresh_view()), interval
        if self._known_drops[0] != circumstances:
            self._known_drops = circumstances, tuple(self._iter_due_drops(target, schedules))
        return self._known_drops[1]

    def _iter_due_drops(self, target: Target, schedules: Schedules) -> Iterator[_DueDrop]:
        lapses = LapseReader(self._space, target, schedules)
        for item in lapses.periods:
            cause = rule.decide_drop(lapses.read_facts(item))
            if cause is None:
                continue
            # A command that is running cannot be called back, so its task records how it ends.
            running = {task for task, effect in lapses.effects.items() if effect.is_running}
            tasks = [task.id for task in item.period.list_open_tasks() if task.id not in running]
            if tasks:
                yield _DueDrop(item.name, item.period.start_ms, cause, tuple(tasks))

    # --- periods ---------------------------------------------------------------------------------

    def _compute_stagger_ms(self) -> int:
        if not self._is_staggered:
            return 0
        return rule.compute_stagger_ms(self._space.replica, self._space.read_snapshot().deciders)

    def _list_latest_periods(
        self, target: Target, schedules: Schedules, versions: Sequence[RoutineVersion]
    ) -> list[_DuePeriod]:
        """Return the latest period of each schedule on which the target and the log agree."""
        periods = []
        for name, schedule in schedules.valid.items():
            current = history.list_current_versions(versions, target.name, name)
            if {version.body.digest for version in current} != {schedule.digest}:
                continue
            since_ms = history.find_start_ms(current, schedule) or 0
            until_ms = self._space.runtime.now_ms() - self._compute_stagger_ms()
            if start_ms := next(schedule.timing.iter_past_ms(since_ms, until_ms), None):
                period = _DuePeriod(
                    schedule=schedule,
                    version=current[0].id,
                    start_ms=start_ms,
                    slot=history.name_slot(schedule, start_ms),
                    since_ms=since_ms,
                )
                periods.append(period)
        return periods

    def _read_periods(self, schedule: Schedule) -> list[Period]:
        return history.list_recent_periods(self._space.read_snapshot(), schedule.name)

    def _read_facts(self, due: _DuePeriod, recorded: Sequence[Period]) -> rule.PeriodFacts:
        """Return the facts about `due` that the log shows without a snapshot."""
        space = self._space
        view = space.read_snapshot()
        is_overtaken = history.has_later_period(recorded, due.start_ms, space.runtime.now_ms())
        if is_overtaken or not may_fill_slot(view, due.slot):
            return rule.PeriodFacts(is_added=True)
        earlier = [item for item in recorded if item.tasks and item.start_ms < due.start_ms]
        is_skipped = any(item.start_ms == due.start_ms for item in recorded)
        return rule.PeriodFacts(
            is_blocked=find_start_block(space) is not None,
            is_too_late=due.schedule.is_too_late(due.start_ms, space.runtime.now_ms()),
            is_skipped=is_skipped,
            had_earlier_ended=not is_skipped
            or all(
                self._had_ended(item, due.start_ms, is_overtaken=item is not earlier[0])
                for item in earlier
            ),
        )

    def _had_ended(self, period: Period, before_ms: int, *, is_overtaken: bool) -> bool:
        """Return whether `period` had ended by `before_ms`, apart from effects set aside."""
        view = self._space.read_snapshot()
        if history.read_last_change_ms(view, period) > before_ms:
            return False
        open_tasks = period.list_open_tasks()
        effects = read_effect_progress(view, open_tasks).values()
        return not open_tasks or any(is_overtaken or effect.has_failed for effect in effects)

    def _advance_period(
        self, target: Target, schedules: Schedules, due: _DuePeriod, take_snapshot: TakeSnapshot
    ) -> None:
        schedule = due.schedule
        recorded = self._read_periods(schedule)
        facts = self._read_facts(due, recorded)
        if not rule.decide_period(facts):
            return  # no snapshot is needed
        lapses = LapseReader(self._space, target, schedules)
        leftovers = self.read_leftovers(schedule, lapses, take_snapshot)
        facts = replace(facts, is_earlier_unfinished=bool(leftovers.unfinished))
        action = rule.decide_period(facts)
        time = schedule.timing.format_time(due.start_ms)
        if action == "skip":
            self._append(
                RoutinePeriod(name=schedule.name, period_ms=due.start_ms, version=due.version)
            )
            self._notify(
                f"The routine “{schedule.name}” skipped its run of {time}, because an earlier run "
                "has not finished. To see what that run is waiting for, run `waggle status`."
            )
        elif action == "add":
            self._add_period(target, due, recorded, leftovers.stopped)

    def read_leftovers(
        self, schedule: Schedule, lapses: LapseReader, take_snapshot: TakeSnapshot
    ) -> Leftovers:
        """Return what the earlier periods of `schedule` have left, and record their failures."""
        earlier = [item for item in lapses.periods if item.name == schedule.name]
        if not earlier:
            return Leftovers()
        periods = [item.period for item in earlier]
        snapshot = take_snapshot([task.id for item in periods for task in item.list_open_tasks()])
        reader = OutcomeReader(self._space, snapshot)
        leftovers = divide_open_tasks(earlier, lapses, reader, snapshot)
        self._record_failures(schedule, periods, reader)
        return leftovers

    def _add_period(
        self, target: Target, due: _DuePeriod, recorded: Sequence[Period], stopped: Sequence[str]
    ) -> None:
        schedule = due.schedule
        try:
            tasks = add_period(self._space, target, due, stopped)
        except (HeldError, InvalidError, LimitError) as error:
            self._refused[schedule.digest] = f"tasks: {error.message}"
            return
        time = schedule.timing.format_time(due.start_ms)
        message = (
            f"The routine “{schedule.name}” added {format_count(len(tasks), 'task')} for its run "
            f"of {time}."
        )
        if missed := _count_missed_periods(due, recorded):
            message += (
                f" It missed {format_count(missed, 'earlier run')}, and does not make up for that."
            )
        self._notify(message)

    def _record_failures(
        self, schedule: Schedule, periods: Sequence[Period], reader: OutcomeReader
    ) -> None:
        for period in periods:
            outcomes = ((task, reader.read_outcome(task.id)) for task in period.list_open_tasks())
            failed = [(task, outcome) for task, outcome in outcomes if outcome.is_failure]
            if period.failure or not failed:
                continue
            task, outcome = failed[0]
            failure = f"The task {quote_title(task.body.title)} did not succeed."
            reason = sanitize_line(join_sentences(failure, outcome.reason), 1000)
            if self._space.scan_for_secrets(reason, place="reason"):
                reason = WITHHELD_TEXT
            self._append(RoutineFailure(set=period.task_set, reason=reason))
            time = schedule.timing.format_time(period.start_ms)
            self._notify(f"The routine “{schedule.name}” has failed in its run of {time}. {reason}")

    def _append(self, body: Body) -> None:
        self._space.append(Draft(body=body), KEEPER)


def _count_missed_periods(due: _DuePeriod, recorded: Sequence[Period]) -> int:
    """Return how many periods lie between `due` and the last one that a device has seen."""
    seen_ms = max((item.start_ms for item in recorded if item.start_ms < due.start_ms), default=0)
    between = due.schedule.timing.iter_past_ms(max(seen_ms, due.since_ms), due.start_ms - 1)
    return sum(1 for _ in zip(between, range(MISSED_COUNT_MAX), strict=False))
