"""The periods of cron expressions, around changes of the clocks."""

from __future__ import annotations

from datetime import UTC, datetime
from itertools import islice

import pytest

from waggle.workqueue.routines.timing import parse_timing

DAY_MS = 86_400_000
CHANGES = [
    ("Europe/Berlin", "2027-03-28"),
    ("Europe/Berlin", "2027-10-31"),
    ("America/Santiago", "2027-04-04"),  # at midnight
    ("Australia/Lord_Howe", "2027-04-03"),  # by half an hour
]


def to_ms(text):
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp() * 1000)


def list_periods(timing, start_ms, end_ms):
    periods = [timing.find_next_ms(start_ms)]
    while periods[-1] <= end_ms:
        periods.append(timing.find_next_ms(periods[-1]))
    return periods[:-1]


@pytest.mark.parametrize(("zone", "day"), CHANGES)
@pytest.mark.parametrize("cron", ["30 2 * * *", "15,45 1-3 * * *", "30 23 * * *", "*/30 * * * *"])
def test_devices_that_look_at_different_times_find_the_same_periods(zone, day, cron):
    timing = parse_timing(cron, zone)
    start_ms = to_ms(day) - 2 * DAY_MS
    periods = list_periods(timing, start_ms, start_ms + 5 * DAY_MS)
    assert len(set(map(timing.name_period, periods))) == len(periods)
    for now_ms in range(to_ms(day) - DAY_MS // 4, to_ms(day) + DAY_MS, 20 * 60_000):
        past = [period for period in reversed(periods) if period <= now_ms]
        assert list(islice(timing.iter_past_ms(start_ms, now_ms), 3)) == past[:3]
        assert timing.find_next_ms(now_ms) == periods[len(past)]


@pytest.mark.parametrize(
    ("day", "expected"),
    [("2027-03-28", "Sun 2027-03-28 03:00 CEST"), ("2027-10-31", "Sun 2027-10-31 02:30 CEST")],
)
def test_a_time_that_is_skipped_or_repeated_runs_once(day, expected):
    timing = parse_timing("30 2 * * *", "Europe/Berlin")
    periods = list_periods(timing, to_ms(day) - 3_600_000, to_ms(day) + DAY_MS // 2)
    assert list(map(timing.format_time, periods)) == [expected]


def test_a_period_has_begun_at_its_first_millisecond_and_not_at_the_start_of_the_schedule():
    timing, seven = parse_timing("0 7 * * *", "UTC"), to_ms("2027-01-04T07:00")
    assert list(timing.iter_past_ms(seven - 1, seven)) == [seven]
    assert list(timing.iter_past_ms(seven - DAY_MS, seven - 1)) == []


@pytest.mark.parametrize(
    ("cron", "days"),
    [
        ("0 0 * * mon-sun", "Sat Sun Mon Tue"),
        ("0 0 * * SAT-SUN", "Sat Sun Sat Sun"),
        ("0 0 * * wed,6-0", "Sat Sun Wed Sat"),
        ("0 0 * * mon-sun/2", "Sun Mon Wed Fri"),
        ("0 0 * * sun-sun", "Sun Sun Sun Sun"),
        ("0 0 * * sun-mon", "Sun Mon Sun Mon"),
    ],
)
def test_a_range_can_end_on_sunday(cron, days):
    timing = parse_timing(cron, "UTC")
    starts = islice(timing.iter_later_ms(to_ms("2027-01-01T12:00")), 4)
    assert " ".join(timing.format_time(start)[:3] for start in starts) == days


@pytest.mark.parametrize(
    ("name", "first"),
    [
        ("@hourly", "2027-01-01T13:00"),
        ("@daily", "2027-01-02T00:00"),
        (" @Midnight", "2027-01-02T00:00"),
        ("@weekly", "2027-01-03T00:00"),
        ("@monthly", "2027-02-01T00:00"),
        ("@yearly", "2028-01-01T00:00"),
        ("@annually", "2028-01-01T00:00"),
    ],
)
def test_the_standard_names_are_read(name, first):
    assert parse_timing(name, "UTC").find_next_ms(to_ms("2027-01-01T12:00")) == to_ms(first)
