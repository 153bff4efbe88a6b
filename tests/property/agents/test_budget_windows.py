"""Devices in any time zones, which spend in any order, share one window of the daily budget."""

from datetime import UTC, datetime, time, timedelta
from functools import partial
from itertools import pairwise
from random import Random
from zoneinfo import ZoneInfo

import pytest

from waggle.agents.records.budget_windows import BudgetWindow, choose_budget_day

HOUR_MS = 3_600_000
ZONES = (
    "UTC",
    "America/Los_Angeles",
    "Europe/Berlin",
    "Asia/Kathmandu",
    "Australia/Lord_Howe",
    "Pacific/Kiritimati",
    "Pacific/Pago_Pago",
)
START_MS = int(datetime(2026, 3, 1, tzinfo=UTC).timestamp() * 1000)
SEEDS = range(40)


def find_noons(zone, at_ms):
    today = datetime.fromtimestamp(at_ms // 1000, ZoneInfo(zone)).date()
    days = (today + timedelta(offset) for offset in (-1, 0, 1))
    noons = [int(datetime.combine(day, time(12), ZoneInfo(zone)).timestamp()) for day in days]
    windows = (BudgetWindow(start * 1000, end * 1000) for start, end in pairwise(noons))
    return next(window for window in windows if at_ms < window.end_ms)


def choose(recorded, now_ms, zone):
    return choose_budget_day(sorted(recorded), now_ms, partial(find_noons, zone))


def iter_times(rng, now_ms=START_MS, days=260):
    """Yield the times of spending. By default, the clocks change in both directions."""
    end_ms = now_ms + days * 24 * HOUR_MS
    while now_ms < end_ms:
        now_ms += rng.choice([1, 7, 20, 24, 60]) * rng.choice([HOUR_MS, rng.randrange(HOUR_MS)])
        yield now_ms


@pytest.mark.parametrize("seed", SEEDS)
def test_devices_with_one_log_share_windows_of_a_day_that_never_overlap(seed):
    rng = Random(seed)
    zones = rng.sample(ZONES, rng.randrange(2, 5))
    recorded = set()
    for now_ms in iter_times(rng):
        day = choose(recorded, now_ms, rng.choice(zones))
        assert day.window.is_plausible(now_ms)
        assert day.since_ms == day.window.start_ms <= now_ms < day.window.end_ms
        assert 23 * HOUR_MS <= day.window.end_ms - day.window.start_ms <= 25 * HOUR_MS
        recorded.add(day.window)
        assert {choose(recorded, now_ms, zone) for zone in zones} == {day}
    assert all(first.end_ms <= second.start_ms for first, second in pairwise(sorted(recorded)))


@pytest.mark.parametrize("zone", [*ZONES, "Antarctica/Troll"])  # its clocks change by two hours
def test_one_time_zone_has_its_windows_from_noon_to_noon(zone):
    recorded = set()
    for now_ms in iter_times(Random(zone)):
        day = choose(recorded, now_ms, zone)
        assert day.window == find_noons(zone, now_ms)
        assert day.since_ms == day.window.start_ms
        assert day.window.is_plausible(now_ms)
        recorded.add(day.window)


@pytest.mark.parametrize("seed", SEEDS)
def test_devices_that_were_apart_count_the_spending_of_both_and_then_share_windows(seed):
    rng = Random(seed)
    logs = {zone: set() for zone in rng.sample(ZONES, 3)}
    for now_ms in iter_times(rng, days=rng.randrange(1, 6)):
        zone = rng.choice(list(logs))
        logs[zone].add(choose(logs[zone], now_ms, zone).window)
    recorded = set().union(*logs.values())
    (day,) = {choose(recorded, now_ms, zone) for zone in logs}
    assert all(day.since_ms <= window.start_ms for window in recorded if now_ms < window.end_ms)
    assert day.window.end_ms <= now_ms + 25 * HOUR_MS
    for zone in logs:
        assert choose(recorded, day.window.end_ms - 1, zone) == day
        assert choose(recorded, day.window.end_ms, zone).since_ms == day.window.end_ms


@pytest.mark.parametrize("zone", ZONES)
def test_device_that_has_moved_reaches_its_new_noon_although_it_spends_every_day(zone):
    window = find_noons("UTC", START_MS)
    for _ in range(14):
        window = choose([window], window.end_ms, zone).window
    assert window == find_noons(zone, window.start_ms)
