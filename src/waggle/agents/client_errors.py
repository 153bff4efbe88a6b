"""Classifying the error messages of clients and of the services behind them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Literal

from msgspec import Struct

ClientErrorKind = Literal["limit", "login", "credit", "busy", "lost", "silent", "refused", "failed"]
"""Why an agent cannot work.

In order: a usage limit, a missing or invalid login, no credit, an overloaded model, a broken
connection, a model that does not respond (detected by the caller), a refusal, or any other error.
"""

_ERROR_PATTERNS: Mapping[ClientErrorKind, str] = {
    "credit": r"credit balance|insufficient.?(quota|credit|funds|balance)|billing"
    r"|payment required|quota exceeded|current quota",
    "limit": r"usage.?limit|rate.?limit|hit your .{0,40}limit|exhausted your|too many requests"
    r"|resource.?exhausted|\b429\b",
    "login": r"not logged in|log ?in again|/login|api.?key|unauthori[sz]ed|authenticat"
    r"|token .{0,40}(revoked|expired)|\b401\b",
    "busy": r"overloaded|at capacity|unavailable|server_error|\b(500|502|503|529)\b",
    "lost": r"disconnect|connection|network|econn|timed? ?out|fetch failed|no response"
    r"|(malformed|empty) response|incomplete|terminated|error sending",
    "refused": r"refus|content.?(policy|filter)|safety|violat",
}
"""Patterns that classify the error messages of services and clients. The first match wins."""
_RESET_TIME = re.compile(
    r"(?:again at|resets(?: at)?|until) (?:(?P<month>[A-Z][a-z]{2})\w* (?P<day>\d{1,2})\w*,?"
    r"(?: (?P<year>\d{4}))?,?(?: at)? )?(?P<hour>\d{1,2})(?::(?P<minute>\d{2}))? ?(?P<half>[ap]m)",
    re.IGNORECASE,
)
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")


class ClientFailure(Struct, frozen=True, kw_only=True):
    """The reason why a client cannot work."""

    kind: ClientErrorKind
    message: str
    """The client's own error message."""
    until_ms: int | None = None
    """When the client can continue, if it reported that."""


def classify_error(message: str) -> ClientErrorKind | None:
    """Return the kind of error that `message` describes, or None if it describes none."""
    return next(
        (
            kind
            for kind, pattern in _ERROR_PATTERNS.items()
            if re.search(pattern, message, re.IGNORECASE)
        ),
        None,
    )


def parse_reset_time(message: str, now: datetime) -> int | None:
    """Parse "try again at 11:25 AM" or "... at Dec 19th, 2026 11:25 AM" to Unix milliseconds."""
    match = _RESET_TIME.search(message)
    if match is None:
        return None
    hour = int(match["hour"]) % 12 + (12 if match["half"].lower() == "pm" else 0)
    try:
        reset_time = now.replace(
            hour=hour, minute=int(match["minute"] or 0), second=0, microsecond=0
        )
        if match["month"]:
            month = _MONTHS.index(match["month"].lower()) + 1
            year = int(match["year"] or now.year)
            reset_time = reset_time.replace(year=year, month=month, day=int(match["day"]))
        elif reset_time <= now:
            reset_time += timedelta(days=1)
    except ValueError:  # invalid date or time
        return None
    return int(reset_time.timestamp() * 1000)
