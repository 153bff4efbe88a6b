"""Convert local times of day to instants, also on days when the clocks change.

`datetime.astimezone()` attaches a fixed offset, so arithmetic on its result is wrong across a
change. These functions ask the system's time zone about each instant instead.
"""

from __future__ import annotations

from bisect import bisect_left
from datetime import datetime, time, timedelta


def find_next_time(clock: time, now_ms: int) -> int:
    """Return the first instant after `now_ms` at which the local clock reaches `clock`."""
    return min(instant for instant in _list_nearby_instants(clock, now_ms) if instant > now_ms)


def find_last_time(clock: time, now_ms: int) -> int:
    """Return the last instant up to `now_ms` at which the local clock reached `clock`."""
    return max(instant for instant in _list_nearby_instants(clock, now_ms) if instant <= now_ms)


def list_instants(moment: datetime) -> list[int]:
    """Return the milliseconds since 1970 at which the clock reaches `moment`, in order.

    A repeated local time has two instants. A skipped one is reached when the clock jumps over it.
    A `moment` with a time zone has exactly one.
    """
    if moment.tzinfo is not None:
        return [int(moment.timestamp() * 1000)]
    moment = moment.replace(microsecond=0)
    first_s, second_s = (int(moment.replace(fold=fold).timestamp()) for fold in (0, 1))
    if first_s > second_s:  # skipped, so the two readings enclose the jump (PEP 495)
        seconds = range(second_s, first_s + 1)
        return [seconds[bisect_left(seconds, moment, key=read_local_clock)] * 1000]
    return sorted({first_s * 1000, second_s * 1000})


def read_local_clock(epoch_s: float) -> datetime:
    """Return what the local clock shows at `epoch_s`, without a time zone."""
    return datetime.fromtimestamp(epoch_s)  # noqa: DTZ006 - a fixed offset would be wrong later


def _list_nearby_instants(clock: time, now_ms: int) -> list[int]:
    today = read_local_clock(now_ms / 1000).date()
    days = (today + timedelta(days=offset) for offset in range(-2, 3))
    return [instant for day in days for instant in list_instants(datetime.combine(day, clock))]
