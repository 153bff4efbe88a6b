"""Shows the times in results, which JSON gives in UTC, in the reader's time zone."""

from __future__ import annotations

import time

from waggle.base.utils.text import format_local_time


def format_time(epoch_ms: int) -> str:
    """Return `epoch_ms` as a local time for someone who reads it now."""
    return format_local_time(epoch_ms, int(time.time() * 1000))


def localize_time(utc_time: str | None) -> str:
    """Return a result's time, such as `2026-01-05 07:00:00Z`, as a local time. None gives ""."""
    from datetime import datetime  # imported lazily: few commands need it

    if utc_time is None:
        return ""
    try:
        return format_time(int(datetime.fromisoformat(utc_time).timestamp() * 1000))
    except (ValueError, OverflowError, OSError):  # another device can claim any date
        return utc_time
