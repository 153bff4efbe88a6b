"""Reading from a client's error message when its usage limit ends.

A retry that comes too early costs little, and one that comes a day late costs the night. So a time
is rounded up to the end of its minute, and a time that has just passed never means tomorrow.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo

RETRY_SOON_S = 60
"""The delay if the limit should have ended within the last JUST_PAST_S."""
JUST_PAST_S = 300
"""How far the clocks of the service and this device may plausibly differ."""
STALE_S = 3600
"""A time of day that passed less than this long ago is unreliable, and does not mean tomorrow."""

_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_MONTH = rf"(?:{'|'.join(_MONTHS)})[a-z]*\.?"
_DAY = r"\d{1,2}(?:st|nd|rd|th)?"
_INTRO = r"\b(?:again|resets?|until|retry|access|available)"
_CLOCK_TIME = (
    rf"{_INTRO}:?(?: (?:at|on|after))? "
    rf"(?:(?P<weekday>tomorrow|today|{'|'.join(_WEEKDAYS)})[a-z]*,? )?"
    r"(?:(?P<iso>\d{4}-\d\d-\d\d)[T ]"
    rf"|(?P<date>{_MONTH} {_DAY}|{_DAY} {_MONTH}),?(?: (?P<year>\d{{4}}),?)? )?(?:at )?"
    r"(?P<hour>\d{1,2})(?=:\d\d| ?[ap]\.?m\b)(?::(?P<minute>\d\d)(?::(?P<second>\d\d)(?:\.\d+)?)?)?"
    r"(?: ?(?P<half>[ap])\.?m\b)?"
    r"(?: ?\(?(?:(?:UTC|GMT)?(?P<sign>[+-])(?P<offset_h>\d\d?)(?::?(?P<offset_m>\d\d))?"
    r"|(?P<zone>(?-i:[A-Z][a-z]+/[\w/+-]+|[A-Z]{1,3}T\b|UTC|Z\b))))?"
)
_DURATION_PART = r"(\d{1,9}(?:\.\d+)?) ?(ms|d|h|m|s)(?:ays?|ours?|rs?|in\w*|ec\w*)?(?![a-z])"
_DURATION = rf"{_INTRO} (?:in|after) (?:about |~)?((?:{_DURATION_PART}(?:,? and |,? )?)+)"
_UNIT_SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86_400}
_ZONE_HOURS = {
    "Z": 0, "UTC": 0, "GMT": 0, "BST": 1, "CET": 1, "CEST": 2, "JST": 9, "EST": -5, "EDT": -4,
    "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7,
}  # fmt: skip


def parse_reset_time(message: str, now: datetime) -> int | None:
    """Return when to retry according to `message`, in Unix milliseconds, or None if it is unknown.

    A time without a zone is in the zone of `now`. A naive `now` stands for the system's zone, with
    its daylight-saving changes.
    """
    if match := re.search(r"limit reached\|(\d{10})\b", message):  # older Claude Code
        return int(match[1]) * 1000
    if match := re.search(_CLOCK_TIME, message, re.IGNORECASE):
        try:
            retry_s = _choose_retry_time(list(_iter_readings(match, now)), now.timestamp())
        except ValueError, KeyError, OverflowError, OSError:  # an invalid date, time or zone
            return None
        return None if retry_s is None else int(retry_s * 1000)
    if match := re.search(_DURATION, message, re.IGNORECASE):
        parts = re.findall(_DURATION_PART, match[1].lower())
        seconds = sum(float(amount) * _UNIT_SECONDS[unit] for amount, unit in parts)
        rounding_s = min(60, _UNIT_SECONDS[parts[-1][1]])
        return int((now.timestamp() + seconds + rounding_s) * 1000)
    return None


def _choose_retry_time(readings: list[float], now_s: float) -> float | None:
    """Return the time to retry, given all the moments that a message could mean."""
    next_s = min((moment for moment in readings if moment > now_s), default=None)
    age_s = min((now_s - moment for moment in readings if moment <= now_s), default=STALE_S)
    if age_s < JUST_PAST_S:
        return now_s + RETRY_SOON_S
    # When the clocks go back, the same time of day comes again within the hour.
    if age_s < STALE_S and next_s is not None and next_s - now_s > STALE_S:
        return None
    return next_s


def _iter_readings(match: re.Match[str], now: datetime) -> Iterator[float]:
    """Yield each moment near `now` that `match` could mean, rounded up, in Unix seconds."""
    zone = _parse_zone(match) or now.tzinfo
    hour = int(match["hour"])
    if match["half"]:
        hour = hour % 12 + (12 if match["half"].lower() == "p" else 0)
    minute, second = int(match["minute"] or 0), int(match["second"] or 59)
    for day in _list_days(match, datetime.fromtimestamp(now.timestamp(), zone).date()):
        for fold in (0, 1):
            yield datetime.combine(day, time(hour, minute, second, fold=fold), zone).timestamp() + 1


def _list_days(match: re.Match[str], today: date) -> list[date]:
    """Return the days that `match` could mean."""
    if match["iso"]:
        return [date.fromisoformat(match["iso"])]
    if match["date"]:
        day, month = sorted(match["date"].lower().split())  # digits sort before letters
        numbers = _MONTHS.index(month[:3]) + 1, int(day.rstrip("stndrh"))
        if match["year"]:
            return [date(int(match["year"]), *numbers)]
        nearby_days = (today + timedelta(days) for days in range(-1, 183))
        return [nearby for nearby in nearby_days if (nearby.month, nearby.day) == numbers]
    name = (match["weekday"] or "").lower()
    if name in _WEEKDAYS:
        week = (today + timedelta(days) for days in range(-1, 8))
        return [nearby for nearby in week if _WEEKDAYS[nearby.weekday()] == name]
    return [
        today + timedelta(days) for days in {"today": [0], "tomorrow": [1]}.get(name, [-1, 0, 1])
    ]


def _parse_zone(match: re.Match[str]) -> tzinfo | None:
    """Return the zone that `match` names, if any. Raise KeyError for an unknown one."""
    if match["sign"]:
        offset = timedelta(hours=int(match["offset_h"]), minutes=int(match["offset_m"] or 0))
        return timezone(offset if match["sign"] == "+" else -offset)
    name = match["zone"]
    if name is None:
        return None
    if "/" in name:
        from zoneinfo import ZoneInfo

        return ZoneInfo(name)
    return timezone(timedelta(hours=_ZONE_HOURS[name])) if _ZONE_HOURS[name] else UTC
