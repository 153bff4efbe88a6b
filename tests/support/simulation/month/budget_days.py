"""The daily budget of devices that have no noon in common, as their owner would check it.

The owner does not care when the budget starts again. The bills are right if time can be divided
into days of at least 23 hours so that no run starts once the budget of its day is used up.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

HOUR_MS = 3_600_000
DAY_MS_MIN = 23 * HOUR_MS
DAY_MS_MAX = 25 * HOUR_MS


@dataclass(frozen=True)
class LastDay:
    """The last day of one division that explains all runs so far."""

    earliest_start_ms: int
    first_run_ms: int
    last_run_ms: int


class Divisions:
    """The divisions of time that are still possible. Devices that are apart each have their own."""

    def __init__(self, devices: str) -> None:
        self._days = {name: {LastDay(0, 0, 0)} for name in devices}

    def add_run(self, witnesses: str, now_ms: int, has_money_since: Callable[[int], bool]) -> bool:
        """Return whether a division allows a run now, which the devices `witnesses` learn of."""
        before = self._days[witnesses[0]]
        days = {
            replace(day, last_run_ms=now_ms) for day in before if has_money_since(day.first_run_ms)
        }
        start_ms = min(max(day.earliest_start_ms + DAY_MS_MIN, day.last_run_ms) for day in before)
        if start_ms <= now_ms:
            days.add(LastDay(start_ms, now_ms, now_ms))
        self._days |= dict.fromkeys(witnesses, days or before)
        return bool(days)

    def reunite(self, apart_since_ms: int) -> None:
        """Go on with the days of any device that has spent lately while it was on its own."""
        days = set().union(*self._days.values())
        newest_ms = max(day.last_run_ms for day in days)
        since_ms = min(newest_ms, max(apart_since_ms, newest_ms - DAY_MS_MAX))
        recent = {day for day in days if day.last_run_ms >= since_ms}
        self._days = dict.fromkeys(self._days, recent)
