"""A retry comes just after a usage limit ends, however the client words the time."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from waggle.isolation.clients.output.reset_times import parse_reset_time

BERLIN = ZoneInfo("Europe/Berlin")


def get_retry_time(message: str, now: str) -> str | None:
    """Return the retry time for a device in Berlin. Both times are in UTC."""
    local_now = datetime.fromisoformat(now).replace(tzinfo=UTC).astimezone(BERLIN)
    until_ms = parse_reset_time(message, local_now)
    return None if until_ms is None else f"{datetime.fromtimestamp(until_ms / 1000, UTC):%F %T}"


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("Try again at 6:41 PM.", "2026-12-17 17:42:00"),
        ("Try again at 10:25 AM.", "2026-12-17 09:26:00"),  # in the current minute
        ("Try again at 10:23 AM.", "2026-12-17 09:26:30"),  # just past
        ("Try again at 10:00 AM.", None),
        ("Try again at 12:05 AM.", "2026-12-17 23:06:00"),
        ("Try again at 18:41:50", "2026-12-17 17:41:51"),
        ("try again at Dec 19th, 2026 1:05 PM.", "2026-12-19 12:06:00"),
        ("try again at Dec 17th, 2026 10:24 AM.", "2026-12-17 09:26:30"),
        ("try again at Dec 1st, 2026 10:24 AM.", None),
        ("try again at Feb 31st, 2027 1:05 PM.", None),
        ("resets Jan 2 at 9am (UTC)", "2027-01-02 09:01:00"),
        ("resets 2 Jan, 09:00 +05:30", "2027-01-02 03:31:00"),
        ("resets Mon 9am", "2026-12-21 08:01:00"),
        ("Your limit will reset at 3pm (America/New_York).", "2026-12-17 20:01:00"),
        ("Access resets at 3:00 AM PST.", "2026-12-17 11:01:00"),
        ("resets 3pm (Nowhere/Land)", None),
        ("You will regain access on 2027-01-01 at 00:00 UTC.", "2027-01-01 00:01:00"),
        ("limited until 2026-12-17T12:00:00Z", "2026-12-17 12:00:01"),
        ("try again in 1 day 2 hours 5 minutes.", "2026-12-18 11:31:30"),
        ("Your quota will reset after 3h12m5s.", "2026-12-17 12:37:36"),
        ("Claude AI usage limit reached|1797506772", "2026-12-17 11:26:12"),
        ("try again later, or again at 5 requests a minute", None),
    ],
)
def test_retry_time_is_read_from_the_message(message: str, expected: str | None) -> None:
    assert get_retry_time(message, "2026-12-17 09:25:30") == expected


@pytest.mark.parametrize(
    ("now", "clock_time", "expected"),
    [
        ("2026-12-17 23:00:20", "11:59 PM", "2026-12-17 23:01:20"),  # just after midnight
        ("2026-03-28 22:00:00", "4:00 AM", "2026-03-29 02:01:00"),  # the clocks go forward
        ("2026-10-24 21:00:00", "4:00 AM", "2026-10-25 03:01:00"),  # the clocks go back
        ("2026-10-25 00:50:00", "2:10 AM", "2026-10-25 01:11:00"),  # the repeated hour
    ],
)
def test_retry_time_follows_the_local_clock(
    monkeypatch: pytest.MonkeyPatch, now: str, clock_time: str, expected: str
) -> None:
    message = f"Try again at {clock_time}."
    assert get_retry_time(message, now) == expected
    now_s = datetime.fromisoformat(f"{now}Z").timestamp()
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "Europe/Berlin")
        time.tzset()
        until_ms = parse_reset_time(message, datetime.fromtimestamp(now_s))  # noqa: DTZ006
    time.tzset()
    assert until_ms == datetime.fromisoformat(f"{expected}Z").timestamp() * 1000
