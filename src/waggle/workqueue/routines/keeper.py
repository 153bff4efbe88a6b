"""One device's part in the routines of a target. There is no leader.

Each call derives everything from the log and the target, and writes in single transactions, so a
process can be killed at any point. The queue runs the tasks like any others.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Sequence
from contextlib import suppress
from functools import cache, lru_cache, partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import BusyError, HeldError, InvalidError, LimitError
from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.base.utils.sqlite import hold_lock
from waggle.base.utils.text import WITHHELD_TEXT, format_count, sanitize_line, truncate_text
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft, LocalSpace, build_draft_id
from waggle.core.state.fences import update_fences
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.start_gate import find_start_block
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import build_state_edit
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
from waggle.workqueue.records.task_sets import TaskSetAdd
from waggle.workqueue.routines import history, rule
from waggle.workqueue.routines.history import Period
from waggle.workqueue.routines.period_text import describe_period
from waggle.workqueue.routines.schedules import (
    Schedule,
    Schedules,
    describe_problem,
    read_schedules,
)
from waggle.workqueue.routines.versions import (
    build_version,
    find_changed_schedules,
    is_target_newer,
)
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.task_outcomes import OutcomeReader
from waggle.workqueue.taskfile.list_plan import ImportStep
from waggle.workqueue.taskfile.set_import import build_set_drafts

RETRY_MS = 60_000
"""What one sync did not settle must not cause another immediately."""
MISSED_COUNT_MAX = 1000
_KEEPER = Agent(name=f"{WORKER_NAME_PREFIX}routines")

TakeSnapshot = Callable[[Collection[str]], Snapshot]
"""Returns a snapshot of the target that has the states of these open tasks."""


class _DuePeriod(Struct, frozen=True):
    schedule: Schedule
    version: str
    start_ms: int
    since_ms: int


class RoutineKeeper:
    """Records the schedules of a target, and adds or skips their periods."""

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
        self._warn_once = cache(warn)
        self._is_staggered = is_staggered
        self._read_schedules = lru_cache(1)(partial(read_schedules, space.repository))
        self._refused: dict[str, str] = {}
        """Why the log has refused the tasks of a schedule, by its digest."""
        self._left_undone: tuple[Hashable, int] = None, 0
        """What was still due after the last `advance`, and when that was."""

    def load_schedules(self, target: Target) -> Schedules | None:
        """Return the schedules that this device runs on `target`, or None if it runs none."""
        if not target.is_primary:  # every branch has a copy of the file
            return None
        try:
            schedules = self._read_schedules(target.commit)
        except InvalidError as error:
            if self._space.read_snapshot().has_entries(ROUTINE_FOLD.name):
                self._warn_once(f"no routine runs: {error.message}")
            return None
        if self._space.is_enrolled:
            if schedules.valid:
                self._warn_once("an invited worker starts no routine, but works on their tasks")
            return None
        refused = {
            name: self._refused[schedule.digest]
            for name, schedule in schedules.valid.items()
            if schedule.digest in self._refused
        }
        valid = {name: item for name, item in schedules.valid.items() if name not in refused}
        return Schedules(valid, {**schedules.problems, **refused})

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
        for period in self._list_latest_periods(target, schedules, versions):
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
        """Record changed schedules, and add or skip each latest period.

        `is_fetched` says whether `target` has been fetched since `summarize_due_work`.
        """
        schedules = self.load_schedules(target)
        if schedules is None:
            return
        # Another process in this clone is doing the same, and the caller will ask again.
        with suppress(BusyError), hold_lock(self._space.store_dir, "routines", wait_ms=0):
            self._record_versions(target, schedules, is_fetched=is_fetched and not target.is_stale)
            for period in self._list_latest_periods(target, schedules, self._list_versions()):
                self._advance_period(target, period, take_snapshot)
        self._left_undone = None, 0
        self._left_undone = self.summarize_due_work(target), self._space.runtime.now_ms()

    def tidy_up(self, target: Target) -> None:
        """Name the invalid schedules, and withdraw the periods that another device added too."""
        schedules = self.load_schedules(target) or Schedules()
        for name, problem in schedules.problems.items():
            self._warn_once(describe_problem(name, problem))
        withdraw_surplus_sets(self._space, _KEEPER)

    def record_failures(self, target: Target, snapshot: Snapshot) -> None:
        """Record the periods that have failed as of `snapshot`."""
        for schedule in (self.load_schedules(target) or Schedules()).valid.values():
            recorded = self._read_periods(schedule)
            if unfinished := [period for period in recorded if period.state == "unfinished"]:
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
            )
            if not rule.may_replace_version(facts):
                self._warn_once(
                    f"this device does not run the routine {name} for now: it was last recorded "
                    f"from a commit that {target.name} lacks here"
                )
                continue
            schedule = schedules.valid.get(name)
            self._append(build_version(target, name, schedule, current, now_ms))
            if schedule is None:
                self._notify(f"{name}: it is no longer on {target.name}")
            elif next_ms := schedule.timing.find_next_ms(now_ms):
                self._notify(f"{name}: its next period is {schedule.timing.format_time(next_ms)}")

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
                periods.append(_DuePeriod(schedule, current[0].id, start_ms, since_ms))
        return periods

    def _read_periods(self, schedule: Schedule) -> list[Period]:
        return history.list_recent_periods(self._space.read_snapshot(), schedule.name)

    def _read_facts(self, due: _DuePeriod, recorded: Sequence[Period]) -> rule.PeriodFacts:
        """Return the facts about `due` that the log shows without a snapshot."""
        space = self._space
        view = space.read_snapshot()
        # A period far ahead comes from a wrong clock, and must not stop the routine until then.
        horizon_ms = space.runtime.now_ms() + DRIFT_MS_MAX
        is_overtaken = any(due.start_ms < item.start_ms <= horizon_ms for item in recorded)
        if is_overtaken or not may_fill_slot(view, _name_slot(due)):
            return rule.PeriodFacts(is_added=True)
        earlier = [item for item in recorded if item.tasks and item.start_ms < due.start_ms]
        return rule.PeriodFacts(
            is_blocked=find_start_block(space) is not None,
            is_skipped=any(item.start_ms == due.start_ms for item in recorded),
            had_earlier_ended=not any(
                item.list_open_tasks() or history.read_last_change_ms(view, item) > due.start_ms
                for item in earlier
            ),
        )

    def _advance_period(self, target: Target, due: _DuePeriod, take_snapshot: TakeSnapshot) -> None:
        schedule = due.schedule
        recorded = self._read_periods(schedule)
        facts = self._read_facts(due, recorded)
        if not rule.decide_period(facts):
            return  # no snapshot is needed
        earlier = [item for item in recorded if item.list_open_tasks()]
        outcomes = {}
        if earlier:
            tasks = [task.id for item in earlier for task in item.list_open_tasks()]
            snapshot = take_snapshot(tasks)
            reader = OutcomeReader(self._space, snapshot)
            self._record_failures(schedule, earlier, reader)
            outcomes = {task: reader.read_outcome(task).state for task in tasks}
        is_unfinished = "unfinished" in outcomes.values()
        action = rule.decide_period(replace(facts, is_earlier_unfinished=is_unfinished))
        time = schedule.timing.format_time(due.start_ms)
        if action == "skip":
            self._append(
                RoutinePeriod(name=schedule.name, period_ms=due.start_ms, version=due.version)
            )
            self._notify(
                f"{schedule.name}: skipped {time}, because an earlier period is unfinished"
            )
        elif action == "add":
            stopped = [task for task, state in outcomes.items() if state == "stopped"]
            self._add_period(target, due, recorded, stopped)

    def _add_period(
        self, target: Target, due: _DuePeriod, recorded: Sequence[Period], stopped: Sequence[str]
    ) -> None:
        """Add the tasks of `due`, and drop the `stopped` ones, whose results would come late."""
        space, schedule, slot = self._space, due.schedule, _name_slot(due)

        def build_template(step: ImportStep) -> TaskAdd:
            return TaskAdd(
                title=step.item.title,
                base=target.commit,
                onto=target.name,
                tests=() if step.item.wants_answer else step.item.tests,
                wants_answer=step.item.wants_answer,
                orders_effect=bool(step.item.agent),  # a person has approved the target's file
            )

        context = describe_period(space, schedule, due.start_ms)
        drafts = build_set_drafts(schedule.steps, slot, build_template, context)
        count = len(drafts)
        bodies: list[Body] = [
            TaskSetAdd(slot=slot, tasks=tuple(map(build_draft_id, range(count)))),
            RoutinePeriod(
                name=schedule.name,
                period_ms=due.start_ms,
                version=due.version,
                set=build_draft_id(count),
            ),
            *(build_state_edit(space.refresh_view(), task, "dropped") for task in stopped),
        ]
        try:
            written = space.append_linked(
                [*drafts, *(Draft(body=body) for body in bodies)], _KEEPER
            )
        except (HeldError, InvalidError, LimitError) as error:
            self._refused[schedule.digest] = f"tasks: {error.message}"
            return
        update_fences(space, [item.id for item in written[:count]])
        time = schedule.timing.format_time(due.start_ms)
        message = f"{schedule.name}: added {format_count(count, 'task')} for {time}"
        if missed := _count_missed_periods(due, recorded):
            message += f"; {format_count(missed, 'earlier period')} did not run"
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
            reason = sanitize_line(f"{truncate_text(task.body.title, 60)}: {outcome.reason}", 1000)
            if self._space.scan_for_secrets(reason, place="reason"):
                reason = WITHHELD_TEXT
            self._append(RoutineFailure(set=period.task_set, reason=reason))
            time = schedule.timing.format_time(period.start_ms)
            self._notify(f"{schedule.name}: {time} has failed: {reason}")

    def _append(self, body: Body) -> None:
        self._space.append(Draft(body=body), _KEEPER)


def _name_slot(due: _DuePeriod) -> str:
    return f"routine {due.schedule.name} {due.schedule.timing.name_period(due.start_ms)}"


def _count_missed_periods(due: _DuePeriod, recorded: Sequence[Period]) -> int:
    """Return how many periods lie between `due` and the last one that a device has seen."""
    seen_ms = max((item.start_ms for item in recorded if item.start_ms < due.start_ms), default=0)
    between = due.schedule.timing.iter_past_ms(max(seen_ms, due.since_ms), due.start_ms - 1)
    return sum(1 for _ in zip(between, range(MISSED_COUNT_MAX), strict=False))
