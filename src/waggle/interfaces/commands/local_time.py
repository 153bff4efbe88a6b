"""Shows the times in results, which JSON gives in UTC, in the reader's time zone."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from waggle.base.utils.text import format_local_time

# A function that shows a result gets only that result, and commands do not read the clock.
_now_ms: ContextVar[int] = ContextVar("now_ms", default=0)


@contextmanager
def use_current_time(now_ms: int) -> Iterator[None]:
    """Within the block, leave out the date of a time on the same day as `now_ms`."""
    token = _now_ms.set(now_ms)
    try:
        yield
    finally:
        _now_ms.reset(token)


def format_time(epoch_ms: int) -> str:
    """Return `epoch_ms` as a local time. Outside `use_current_time`, it always has its date."""
    return format_local_time(epoch_ms, _now_ms.get())


def localize_time(utc_time: str | None) -> str:
    """Return a result's time, such as `2026-01-05 07:00:00Z`, as a local time. None gives ""."""
    from datetime import datetime  # imported lazily: few commands need it

    if utc_time is None:
        return ""
    try:
        return format_time(int(datetime.fromisoformat(utc_time).timestamp() * 1000))
    except ValueError, OverflowError, OSError:  # another device can claim any date
        return utc_time
