"""Local times of day are found correctly on days when the clocks change."""

import time
from collections.abc import Callable, Iterator
from datetime import datetime

import pytest

from waggle.agents.records.budget_windows import find_local_window
from waggle.interfaces.commands.worker.cost import _parse_since
from waggle.interfaces.commands.worker.work import _parse_until

SetZone = Callable[[str], object]
BERLIN = "CET-1CEST,M3.5.0,M10.5.0/3"
LORD_HOWE = "LHST-10:30LHDT-11,M10.1.0,M4.1.0"


@pytest.fixture
def set_zone() -> Iterator[SetZone]:
    with pytest.MonkeyPatch.context() as patch:

        def apply_zone(zone: str) -> None:
            patch.setenv("TZ", zone)
            time.tzset()

        yield apply_zone
    time.tzset()


def to_ms(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp() * 1000)


@pytest.mark.parametrize(
    ("zone", "now", "until", "expected"),
    [
        (BERLIN, "2026-03-28T22:00+01:00", "07:00", "2026-03-29T07:00+02:00"),
        (BERLIN, "2026-10-24T22:00+02:00", "07:00", "2026-10-25T07:00+01:00"),
        (BERLIN, "2026-03-28T22:00+01:00", "02:30", "2026-03-29T03:00+02:00"),  # skipped
        (BERLIN, "2026-03-28T22:00+01:00", "2026-03-29T02:30", "2026-03-29T03:00+02:00"),
        (BERLIN, "2026-10-24T22:00+02:00", "02:30", "2026-10-25T02:30+02:00"),  # repeated
        (BERLIN, "2026-10-25T02:45+02:00", "02:30", "2026-10-25T02:30+01:00"),
        (BERLIN, "2026-10-25T02:10+01:00", "2026-10-25T02:30", "2026-10-25T02:30+01:00"),
        (BERLIN, "2026-10-25T02:45+01:00", "02:30", "2026-10-26T02:30+01:00"),
        (BERLIN, "2026-03-28T22:00+01:00", "2026-03-29T02:30Z", "2026-03-29T02:30Z"),
        (LORD_HOWE, "2026-10-03T22:00+10:30", "07:00", "2026-10-04T07:00+11:00"),
    ],
)
def test_until_follows_the_local_clock(
    set_zone: SetZone, zone: str, now: str, until: str, expected: str
) -> None:
    set_zone(zone)
    assert _parse_until(until, to_ms(now)) == to_ms(expected)


def test_budget_day_and_since_follow_the_local_clock(set_zone: SetZone) -> None:
    set_zone(BERLIN)
    now_ms = to_ms("2026-03-29T08:00+02:00")
    assert find_local_window(now_ms).start_ms == to_ms("2026-03-28T12:00+01:00")
    assert _parse_since("22:00", now_ms) == to_ms("2026-03-28T22:00+01:00")
    assert _parse_since("12h", now_ms) == now_ms - 12 * 3_600_000
