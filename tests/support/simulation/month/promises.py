"""What the outside world has seen in a month, and the promises that follow from it.

Nothing here asks waggle. It knows the mail that arrived, the bills, and the files that were
deployed.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta
from zoneinfo import ZoneInfo

from tests.support.simulation.promises import Oracle
from tests.support.simulation.runtime import Clock

from .budget_days import DAY_MS_MAX, Divisions

ZONE = ZoneInfo("Europe/Berlin")
"""That of the routine, and of devices until they travel. Its clocks change on the fourth day."""
REVIEW_WAIT_MS = 60_000
"""A review that starts within this time after a change was made belongs to that run."""
DEADLINE_SLACK_MS = 60_000
"""A message that is being sent when `max_delay` passes still goes out."""


def read_local_time(now_ms: int) -> datetime:
    return datetime.fromtimestamp(now_ms / 1000, ZONE)


def find_window(now_ms: int) -> date:
    """Return the day on whose noon the budget last started again."""
    now = read_local_time(now_ms)
    return now.date() if now.hour >= 12 else now.date() - timedelta(days=1)


@dataclass(frozen=True)
class Schedule:
    """The routine, as its owner has written it."""

    at: time = time(7)
    title: str = "Write the brief"
    has_chore: bool = False
    replaces: bool = False
    max_delay_h: int | None = None

    def is_overdue(self, delay_ms: int) -> bool:
        return self.max_delay_h is not None and delay_ms > self.max_delay_h * 3_600_000


@dataclass
class Period:
    """One time at which the routine came due."""

    start_ms: int
    schedule: Schedule
    is_owed: bool
    """Whether its message must come as soon as nothing outside waggle prevents that."""
    is_written: bool = False
    """Whether an agent has been paid for its message."""
    is_canceled: bool = False
    """Whether the workers have had time to see that its routine was removed."""


@dataclass
class Charge:
    """One run of an agent, with the review of its change."""

    device: str
    task: str
    at_ms: int
    dollars: float


@dataclass
class Outside:
    """The state of everything that waggle does not control."""

    schedule: Schedule | None = None
    night_budget: float = 5
    task_budget: float = 3
    brief_price: float = 1
    expired_logins: set[str] = field(default_factory=set)
    offline: set[str] = field(default_factory=set)
    """The devices that cannot reach the remote."""
    zones: dict[str, str] = field(default_factory=dict)
    """The time zone of each device that has traveled."""
    mail: str = "sent"
    """`sent`, `refused` (exit status 75), `failed` (any other) or `lost` (sent, but it fails)."""
    has_warnings: bool = False
    """Whether the chore finds something to change."""
    will_cheat: bool = False
    """Whether the next agent on a goal edits its test instead of doing the work."""
    will_fall_short: bool = False
    """Whether the next agent on a goal makes a change that does not meet it."""


class MonthOracle:
    """Checks the promises of a month, and records those that break in `oracle`."""

    def __init__(self, oracle: Oracle, clock: Clock, outside: Outside, devices: str) -> None:
        self.messages: list[str] = []
        """The day of each message that has arrived."""
        self.charges: list[Charge] = []
        self.is_behind = False
        """Whether a period may be unfinished for a reason outside waggle."""
        self.apart_since_ms: int | None = None
        """When a device lost the remote, until all have had the time to catch up."""
        self._reunited_ms = 0
        self._divisions = Divisions(devices)
        self._oracle = oracle
        self._clock = clock
        self._outside = outside
        self._devices = devices
        self._periods: dict[str, Period] = {}
        """By their days, oldest first."""
        self._deployments = Counter[str]()
        self._charges_at_last_round = Counter[str]()

    def record_round(self, device: str) -> None:
        self._charges_at_last_round[device] = len(self.charges)

    def record_partition(self) -> None:
        self.apart_since_ms = self.apart_since_ms or self._clock.now_ms

    def record_reunion(self) -> None:
        self._divisions.reunite(self.apart_since_ms)
        self.apart_since_ms = None
        self._reunited_ms = self._clock.now_ms

    # --- messages --------------------------------------------------------------------------------

    def begin_period(self, schedule: Schedule) -> None:
        # By default a period is skipped, and never runs, while an earlier one is unfinished.
        is_owed = schedule.replaces or not self.is_behind
        day = read_local_time(self._clock.now_ms).date().isoformat()
        self._periods[day] = Period(self._clock.now_ms, schedule, is_owed)
        self.is_behind = True

    def record_removal(self) -> None:
        for period in self._periods.values():
            period.is_owed = False

    def record_brief(self, day: str) -> None:
        self._periods[day].is_written = True

    def record_failed_send(self, day: str) -> None:
        """Excuse the message of `day`. waggle cannot know that it is safe to try again."""
        self._periods[day].is_owed = False

    def check_message(self, device: str, day: str) -> None:
        """Check the message for `day`, which is arriving now."""
        self._oracle.count("a message arrives")
        self._oracle.require("message-once", day not in self.messages, f"{device} repeats {day}")
        newest = max(self.messages, default=day)
        self._oracle.require("message-order", day >= newest, f"{device} sends {day} after {newest}")
        self.messages.append(day)
        period = self._periods[day]
        period.is_owed = False
        delay_ms = self._clock.now_ms - period.start_ms - DEADLINE_SLACK_MS
        schedules = period.schedule, self._outside.schedule or period.schedule
        is_late = period.is_canceled or all(item.is_overdue(delay_ms) for item in schedules)
        self._oracle.require("no-late-message", not is_late, f"{device} sends {day}")

    def is_healthy(self) -> bool:
        """Return whether an agent can work and be paid, and mail can be sent."""
        outside = self._outside
        has_worker = not (outside.expired_logins | outside.offline).issuperset(self._devices)
        # The last tenth is only for reviews.
        has_money = _add_up(self._list_window_charges()) < 0.9 * outside.night_budget
        return has_worker and has_money and outside.mail == "sent"

    def find_missing_message(self) -> str | None:
        """Return the day of the latest period, if nothing excuses the lack of its message."""
        if not self._periods or self._outside.schedule is None:
            return None
        day, period = next(reversed(self._periods.items()))
        delay_ms = self._clock.now_ms - period.start_ms
        is_overdue = any(
            schedule.is_overdue(delay_ms) for schedule in (period.schedule, self._outside.schedule)
        )
        # The device that has written it may be the one that is cut off.
        is_at_hand = period.is_written and not self._outside.offline
        needs_only_mail = is_at_hand and self._outside.mail == "sent"
        is_possible = needs_only_mail or self.is_healthy()
        return day if period.is_owed and is_possible and not is_overdue else None

    def check_rest(self) -> None:
        """Check the world, whose workers have had all the time that they need."""
        missing = self.find_missing_message()
        self._oracle.require("daily-message", not missing, f"{missing} has no message")
        if self._outside.schedule is None:
            for period in self._periods.values():
                period.is_canceled = True
        if self.is_healthy() or self._outside.schedule is None:
            self.is_behind = False

    # --- money -----------------------------------------------------------------------------------

    def check_run(self, device: str, task: str, dollars: float) -> None:
        """Check that the budgets allow the run that is starting now, and add it to the bill."""
        outside, bill = self._outside, self._list_window_charges()
        budgets = {} if outside.zones else {"the day": (bill, outside.night_budget)}
        if task:
            own = [charge for charge in self.charges if charge.task == task]
            budgets[f"task {task[:8]}"] = own, outside.task_budget
        for name, (charges, limit) in budgets.items():
            spent = self._add_up_known(device, charges)
            text = f"{device} starts a run after ${spent} of ${limit} for {name}"
            self._oracle.require("budget", spent < limit, text)
        self._check_shared_budget(device)
        if _add_up(bill) < outside.night_budget <= _add_up(bill) + dollars:
            self._oracle.count("a day's budget is used up")
        self.charges.append(Charge(device, task, self._clock.now_ms, dollars))

    def check_review(self, device: str, dollars: float) -> None:
        """Add a review to the run that has just made its change, or else check it like a run."""
        own = [charge for charge in self.charges if charge.device == device]
        if own and self._clock.now_ms - own[-1].at_ms < REVIEW_WAIT_MS:
            own[-1].dollars += dollars
        else:
            self.check_run(device, "", dollars)

    def _check_shared_budget(self, device: str) -> None:
        def has_money_since(since_ms: int) -> bool:
            charges = [charge for charge in self.charges if charge.at_ms >= since_ms]
            return self._add_up_known(device, charges) < self._outside.night_budget

        witnesses = device if self.apart_since_ms else self._devices
        holds = self._divisions.add_run(witnesses, self._clock.now_ms, has_money_since)
        text = f"{device} starts a run that needs a second budget within 23 hours"
        self._oracle.require("shared-budget", holds, text)
        if self.apart_since_ms:
            self._oracle.count("a run is paid for during a partition")
        if self._outside.zones:
            self._oracle.count("a run is paid for after a change of time zone")

    def _add_up_known(self, device: str, charges: list[Charge]) -> float:
        """Return the sum of those `charges` that `device` can know of."""
        unknown = self._list_runs_in_flight(device)
        if self.apart_since_ms:
            others = (charge for charge in self.charges if charge.device != device)
            unknown += [charge for charge in others if charge.at_ms >= self.apart_since_ms]
        return _add_up([item for item in charges if not any(item is run for run in unknown)])

    def _list_runs_in_flight(self, device: str) -> list[Charge]:
        """Return the runs whose cost `device` could not know when it decided on its own.

        It did that in its last round. The latest run of each other device was still going on then.
        """
        count = self._charges_at_last_round[device]
        latest = {charge.device: charge for charge in self.charges[:count]}
        others = (run for run in (*latest.values(), *self.charges[count:]) if run.device != device)
        return [run for run in others if self._clock.now_ms - run.at_ms < REVIEW_WAIT_MS]

    def _list_window_charges(self) -> list[Charge]:
        """Return the charges that may count against the present day's budget."""
        now_ms = self._clock.now_ms
        if not self._outside.zones:
            window = find_window(now_ms)
            return [charge for charge in self.charges if find_window(charge.at_ms) == window]
        # Devices that were apart may have begun two overlapping days, which both count.
        was_apart = self.apart_since_ms or now_ms - self._reunited_ms < DAY_MS_MAX
        since_ms = now_ms - DAY_MS_MAX * (2 if was_apart else 1) - REVIEW_WAIT_MS
        return [charge for charge in self.charges if charge.at_ms >= since_ms]

    # --- goals -----------------------------------------------------------------------------------

    def check_deployment(self, device: str, task: str, *, passes: bool) -> None:
        """Check the deployment for `task`, whose files its goal's original test `passes` or not."""
        self._oracle.count("a goal is deployed")
        self._deployments[task] += 1
        is_first = self._deployments[task] == 1
        self._oracle.require("at-most-once", is_first, f"{device} repeats {task[:8]}")
        self._oracle.require("goal-holds", passes, f"{device} deploys a commit that fails the test")


def _add_up(charges: list[Charge]) -> float:
    return sum(charge.dollars for charge in charges)
