"""Shows the times in results, which JSON gives in UTC, in the reader's time zone."""

from __future__ import annotations

from waggle.base.utils.text import format_local_time


def localize_time(utc_time: str | None) -> str:
    """Return a result's time, such as `2026-01-05 07:00:00Z`, as a local time. None gives ""."""
    from datetime import datetime  # imported lazily: few commands need it

    if utc_time is None:
        return ""
    try:
        return format_local_time(int(datetime.fromisoformat(utc_time).timestamp() * 1000))
    except (ValueError, OverflowError, OSError):  # another device can claim any date
        return utc_time
