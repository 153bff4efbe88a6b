"""Intervals for polling something that cannot send a notification."""

from __future__ import annotations

from collections.abc import Iterator

INTERVAL_S_MIN = 0.02
INTERVAL_S_MAX = 0.25
INTERVAL_GROWTH = 1.1
"""Each interval is this much longer, so polling delays a result by about a tenth of the wait."""


def iter_poll_intervals() -> Iterator[float]:
    """Yield growing pauses in seconds, so that a long wait rarely wakes the processor."""
    interval_s = INTERVAL_S_MIN
    while True:
        yield interval_s
        interval_s = min(interval_s * INTERVAL_GROWTH, INTERVAL_S_MAX)
