"""Which clients are at a usage limit, judged by their latest attempts. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from waggle.workqueue.integration.model import (
    Attempt,
)

VENDOR_BACKOFF_MS = (300_000, 600_000, 1_200_000, 2_400_000, 3_600_000)
"""Increasing delays for a client whose runs keep ending immediately without changes."""
VENDOR_BACKOFF_MS_MIN = 30_000
"""The shortest delay, for a client whose limit should already have ended."""
EARLY_EXITS_MAX = 2
"""After this many such runs in a row, the client is assumed to be at a usage limit."""


def get_vendor_backoffs(attempts: Iterable[Attempt], replica: str, now_ms: int) -> dict[str, int]:
    """Return the vendors that are backing off on this device, with the time each backoff ends.

    A client that reports when its limit ends waits until then. One whose runs end immediately
    without changes twice in a row is assumed to be at a limit whose message waggle does not
    recognize.
    """
    backoffs: dict[str, int] = {}
    early_exits: Counter[str] = Counter()
    local_attempts = [
        attempt
        for attempt in attempts
        if attempt.replica == replica and attempt.outcome != "running"
    ]
    for attempt in sorted(local_attempts, key=lambda attempt: attempt.ended_ms):
        if attempt.prompt_too_long:
            continue  # the task is at fault, so this neither starts nor ends a backoff
        if attempt.outcome == "paused":
            if attempt.at_limit:
                # A run that gives no time must not shorten the backoff of one that did.
                until_ms = attempt.until_ms or max(
                    backoffs.get(attempt.vendor, 0), attempt.ended_ms + VENDOR_BACKOFF_MS[0]
                )
                backoffs[attempt.vendor] = max(until_ms, attempt.ended_ms + VENDOR_BACKOFF_MS_MIN)
            continue  # otherwise its worker stopped it, which says nothing about the client
        early_exits[attempt.vendor] = early_exits[attempt.vendor] + 1 if attempt.ended_early else 0
        if early_exits[attempt.vendor] >= EARLY_EXITS_MAX:
            step = min(early_exits[attempt.vendor] - EARLY_EXITS_MAX, len(VENDOR_BACKOFF_MS) - 1)
            backoffs[attempt.vendor] = attempt.ended_ms + VENDOR_BACKOFF_MS[step]
        else:
            backoffs.pop(attempt.vendor, None)
    return {vendor: until for vendor, until in backoffs.items() if until > now_ms}
