"""Which clients are at a usage limit, judged by their latest attempts. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from msgspec import Struct

from waggle.workqueue.integration.model import Attempt

VENDOR_BACKOFF_MS = (300_000, 600_000, 1_200_000, 2_400_000, 3_600_000)
"""Increasing delays for a client whose runs keep ending immediately without changes."""
VENDOR_BACKOFF_MS_MIN = 30_000
"""The shortest delay, for a client whose limit should already have ended."""
EARLY_EXITS_MAX = 2
"""After this many such runs in a row, the client is assumed to be at a usage limit."""


class VendorBackoff(Struct, frozen=True):
    """Until when the agents of a vendor do not start, and what was observed."""

    until_ms: int
    reason: str


def get_vendor_backoffs(
    attempts: Iterable[Attempt], replica: str, now_ms: int
) -> dict[str, VendorBackoff]:
    """Return the vendors that are backing off on this device.

    A client that reports when its limit ends waits until then. One whose runs end immediately
    without changes twice in a row is assumed to be at a limit whose message waggle does not
    recognize.
    """
    backoffs: dict[str, VendorBackoff] = {}
    early_exits: Counter[str] = Counter()
    local_attempts = [
        attempt
        for attempt in attempts
        if attempt.replica == replica and attempt.outcome != "running"
    ]
    for attempt in sorted(local_attempts, key=lambda attempt: attempt.ended_ms):
        vendor = attempt.vendor
        if attempt.prompt_too_long:
            continue  # the task is at fault, so this neither starts nor ends a backoff
        if attempt.outcome == "paused":
            if attempt.at_limit:
                backoffs[vendor] = _back_off_after_pause(attempt, backoffs.get(vendor))
            continue  # otherwise its worker stopped it, which says nothing about the client
        early_exits[vendor] = early_exits[vendor] + 1 if attempt.ended_early else 0
        if early_exits[vendor] >= EARLY_EXITS_MAX:
            backoffs[vendor] = _back_off_after_early_exits(attempt, early_exits[vendor])
        else:
            backoffs.pop(vendor, None)
    return {vendor: backoff for vendor, backoff in backoffs.items() if backoff.until_ms > now_ms}


def _back_off_after_pause(attempt: Attempt, earlier: VendorBackoff | None) -> VendorBackoff:
    until_ms = attempt.until_ms or attempt.ended_ms + VENDOR_BACKOFF_MS[0]
    # A run that gives no time must not shorten the backoff of one that did.
    if earlier and not attempt.until_ms and earlier.until_ms > until_ms:
        return earlier
    until_ms = max(until_ms, attempt.ended_ms + VENDOR_BACKOFF_MS_MIN)
    return VendorBackoff(until_ms, f"{attempt.agent} was paused: {attempt.note}")


def _back_off_after_early_exits(attempt: Attempt, count: int) -> VendorBackoff:
    step = min(count - EARLY_EXITS_MAX, len(VENDOR_BACKOFF_MS) - 1)
    reason = (
        f"{attempt.agent} exited immediately without changes {count} times in a row, as a client "
        "does at a usage limit"
    )
    return VendorBackoff(attempt.ended_ms + VENDOR_BACKOFF_MS[step], reason)
