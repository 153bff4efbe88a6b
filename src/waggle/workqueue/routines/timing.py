"""When the periods of a cron expression begin, in a time zone. Pure.

As in Debian's cron, a fixed time that daylight saving time skips runs right after the change, and
one that it repeats runs once.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import takewhile
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cronsim import CronSim, CronSimError
from msgspec import Struct

CRON_FIELDS = 5
_CRON_FORM = "minute, hour, day of month, month and day of week, as in `0 7 * * mon-fri`"
_FIELDS_BY_NAME = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_RANGE_TO_SUNDAY = re.compile(r"\b(mon|tue|wed|thu|fri|sat|[1-6])-(?:sun|0)\b", re.IGNORECASE)
_FIRST_WINDOW_MS = 120_000
_DEVICE_ZONE = "localtime"
"""The name of a link to the system's own zone, which differs between devices."""


class Timing(Struct, frozen=True):
    """A valid cron expression with its time zone."""

    cron: str
    """As the user wrote it."""
    zone: ZoneInfo
    fields: str
    """The same as five fields that the library reads."""

    def find_next_ms(self, after_ms: int) -> int | None:
        """Return the first period after `after_ms`, or None if there will be none."""
        return next(self.iter_later_ms(after_ms), None)

    def iter_past_ms(self, since_ms: int, now_ms: int) -> Iterator[int]:
        """Yield the periods that have begun after `since_ms` and up to `now_ms`, newest first."""
        # The library can go backwards, but then finds other periods when the clocks change.
        end_ms, length_ms = now_ms, _FIRST_WINDOW_MS
        while end_ms > since_ms:
            start_ms = max(since_ms, end_ms - length_ms)
            yield from reversed(self._list_between_ms(start_ms, end_ms))
            end_ms, length_ms = start_ms, 2 * length_ms

    def _list_between_ms(self, after_ms: int, until_ms: int) -> list[int]:
        return list(takewhile(lambda start_ms: start_ms <= until_ms, self.iter_later_ms(after_ms)))

    def iter_later_ms(self, after_ms: int) -> Iterator[int]:
        """Yield the periods that begin after `after_ms`, in order."""
        for start in CronSim(self.fields, self._to_local_time(after_ms)):
            start_ms = int(start.timestamp()) * 1000
            # In an hour that the clock repeats, the library can start with one that has passed.
            if start_ms > after_ms:
                after_ms = start_ms
                yield start_ms

    def name_period(self, period_ms: int) -> str:
        """Return a name for a period that does not depend on the version of the zone's rules."""
        local = self._to_local_time(period_ms)
        name = local.strftime("%Y-%m-%dT%H:%M")
        return f"{name} again" if local.fold else name

    def format_time(self, epoch_ms: int) -> str:
        """Format a time for people, as in `Mon 2027-01-04 07:00 CET`."""
        return self._to_local_time(epoch_ms).strftime("%a %Y-%m-%d %H:%M %Z")

    def _to_local_time(self, epoch_ms: int) -> datetime:
        return datetime.fromtimestamp(epoch_ms // 1000, UTC).astimezone(self.zone)


def parse_timing(cron: str, timezone: str) -> Timing:
    """Return the timing that these settings describe. Raise ValueError, naming the wrong one."""
    fields = _expand_cron(cron)
    try:
        CronSim(fields, datetime.fromtimestamp(0, UTC))
    except (CronSimError, ValueError) as error:
        raise ValueError(f"cron = {cron!r} is invalid ({str(error).lower()})") from error
    problem = f"timezone = {timezone!r} is not a known zone, such as `Europe/Berlin` or `UTC`"
    if timezone == _DEVICE_ZONE:
        raise ValueError(problem)
    try:
        return Timing(cron, ZoneInfo(timezone), fields)
    except (ZoneInfoNotFoundError, ValueError, OSError) as error:
        raise ValueError(problem) from error


def _expand_cron(cron: str) -> str:
    """Return `cron` as the five fields that the library reads. Raise ValueError."""
    name = cron.strip().lower()
    if name in _FIELDS_BY_NAME:
        return _FIELDS_BY_NAME[name]
    if name.startswith("@"):
        raise ValueError(
            f"cron = {cron!r} is not one of the known names {', '.join(_FIELDS_BY_NAME)}"
        )
    fields = cron.split()
    # The library also takes a field for seconds, with which a slip starts agents 60 times as often.
    if len(fields) != CRON_FIELDS:
        raise ValueError(f"cron = {cron!r} does not have five fields: {_CRON_FORM}")
    # The library reads Sunday as 0, which would make `mon-sun` run backwards.
    fields[-1] = _RANGE_TO_SUNDAY.sub(r"\1-7", fields[-1])
    return " ".join(fields)
