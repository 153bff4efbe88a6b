"""Keeps a process that runs for weeks from repeating a message, without silencing it for good."""

from __future__ import annotations

from collections.abc import Callable

REPEAT_AFTER_MS = 24 * 3600 * 1000


def limit_repeats(
    report: Callable[[str], object], now_ms: Callable[[], int]
) -> Callable[[str], None]:
    """Return a function that passes each distinct message to `report` at most once a day."""
    reported_ms: dict[str, int] = {}  # oldest first

    def report_unless_recent(message: str) -> None:
        current_ms = now_ms()
        while reported_ms:
            oldest = next(iter(reported_ms))
            if current_ms - reported_ms[oldest] < REPEAT_AFTER_MS:
                break
            del reported_ms[oldest]
        if message not in reported_ms:
            reported_ms[message] = current_ms
            report(message)

    return report_unless_recent
