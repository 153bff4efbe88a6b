"""The windows of the daily budget, and the rule by which all devices arrive at the same one.

A window runs from one local noon to the next, so that no night is split. Devices in different time
zones have different noons, so whoever spends records the window, and the others follow the record.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from datetime import time
from operator import attrgetter

from msgspec import Struct

from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.base.utils.local_time import find_last_time, find_next_time
from waggle.core.log.format.entry import Body, Millis, Name

WINDOW_START = time(12)
_HOUR_MS = 3_600_000
_DAY_MS = 24 * _HOUR_MS
_SHIFT_MS_MAX = _HOUR_MS
"""How far the end of a window moves towards local noon in one day."""
_CLOCK_CHANGE_MS_MAX = 2 * _HOUR_MS
"""The largest step of daylight saving time in any time zone."""


class BudgetWindow(Struct, frozen=True, order=True):
    """The time to which one daily budget applies."""

    start_ms: Millis
    """When it starts, in milliseconds since 1970."""
    end_ms: Millis
    """The first instant that is no longer in it."""

    def is_plausible(self, written_ms: int) -> bool:
        """Return whether a device with a correct clock can have recorded it at `written_ms`."""
        is_one_day = abs(self.end_ms - self.start_ms - _DAY_MS) <= _CLOCK_CHANGE_MS_MAX
        return is_one_day and self.start_ms <= written_ms < self.end_ms + DRIFT_MS_MAX


class ChargedBody(Body, frozen=True, kw_only=True, omit_defaults=True):
    """An entry whose cost counts against the daily budget."""

    window: BudgetWindow | None = None
    """The window of the daily budget that was in force for its writer."""
    priced_as: Name | None = None
    """The model whose list price gave the cost, if the agent did not report it."""


class BudgetDay(Struct, frozen=True):
    """The window that is in force at some instant."""

    window: BudgetWindow
    since_ms: int
    """From when spending counts. It is before the window only after devices have been apart."""


def find_local_window(at_ms: int) -> BudgetWindow:
    """Return the time from this device's last noon up to `at_ms` to its next."""
    return BudgetWindow(find_last_time(WINDOW_START, at_ms), find_next_time(WINDOW_START, at_ms))


def choose_budget_day(
    recorded: Sequence[BudgetWindow], now_ms: int, find_local: Callable[[int], BudgetWindow]
) -> BudgetDay:
    """Return the window in force at `now_ms`, given the `recorded` ones in ascending order.

    `find_local` returns the device's own noon-to-noon window that contains an instant.
    """
    recent = recorded[count_begun(recorded, now_ms - 3 * _DAY_MS) : count_begun(recorded, now_ms)]
    if recent:
        last = max(recent, key=attrgetter("end_ms", "start_ms"))
        if now_ms < last.end_ms:
            # Devices that were apart may have recorded several. The spending of all of them counts.
            since_ms = min(window.start_ms for window in recent if window.end_ms > last.start_ms)
            return BudgetDay(last, since_ms)
        following = _build_following_window(last, find_local)
        if now_ms < following.end_ms:
            return BudgetDay(following, following.start_ms)
    local = find_local(now_ms)
    return BudgetDay(local, local.start_ms)


def count_begun(recorded: Sequence[BudgetWindow], at_ms: int) -> int:
    """Return how many of the ascending `recorded` windows have begun by `at_ms`."""
    return bisect_right(recorded, at_ms, key=attrgetter("start_ms"))


def _build_following_window(
    last: BudgetWindow, find_local: Callable[[int], BudgetWindow]
) -> BudgetWindow:
    local = find_local(last.end_ms)
    if local.start_ms == last.end_ms:
        return local
    # Ending at the next local noon would give two budgets a day to devices that take turns. Never
    # moving would leave a device that has changed its time zone at its former noon for good.
    end_ms = last.end_ms + _DAY_MS
    around = find_local(end_ms)
    to_noon_ms = min(around.start_ms - end_ms, around.end_ms - end_ms, key=abs)
    shift_ms = max(-_SHIFT_MS_MAX, min(to_noon_ms, _SHIFT_MS_MAX))
    return BudgetWindow(last.end_ms, end_ms + shift_ms)
