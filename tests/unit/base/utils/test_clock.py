"""Properties of the hybrid logical clock and its drift limit."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from waggle.base.utils.clock import (
    DRIFT_MS_MAX,
    MILLIS_MAX,
    advance_clock,
    is_in_future,
    make_timestamp,
    next_timestamp,
    timestamp_to_millis,
)

WALL_TIMES = st.integers(0, MILLIS_MAX)
TIMESTAMPS = st.builds(make_timestamp, WALL_TIMES, st.integers(0, 0xFFFF))


@given(TIMESTAMPS, WALL_TIMES)
def test_next_timestamp_increases_for_any_wall_clock(last: int, wall: int) -> None:
    assert next_timestamp(last, make_timestamp(wall)) > last


@given(TIMESTAMPS, WALL_TIMES)
def test_next_timestamp_is_never_behind_wall_clock(last: int, wall: int) -> None:
    assert timestamp_to_millis(next_timestamp(last, make_timestamp(wall))) >= wall


@given(TIMESTAMPS, WALL_TIMES)
def test_next_timestamp_advances_no_more_than_needed(last: int, wall: int) -> None:
    assert next_timestamp(last, make_timestamp(wall)) <= max(last + 1, make_timestamp(wall))


@given(st.lists(WALL_TIMES, min_size=1, max_size=50))
def test_successive_timestamps_are_strictly_ordered(walls: list[int]) -> None:
    last, seen = 0, []
    for wall in walls:
        last = next_timestamp(last, make_timestamp(wall))
        seen.append(last)
    assert seen == sorted(set(seen))


@given(st.integers(0, MILLIS_MAX), st.integers(0, 0xFFFF))
def test_timestamp_preserves_milliseconds_and_fits_signed_64_bits(ms: int, counter: int) -> None:
    assert timestamp_to_millis(make_timestamp(ms, counter)) == ms
    assert make_timestamp(ms, counter) < 2**63


@given(TIMESTAMPS, TIMESTAMPS)
def test_timestamps_order_by_time(first: int, second: int) -> None:
    if timestamp_to_millis(first) < timestamp_to_millis(second):
        assert first < second


def test_full_counter_carries_into_milliseconds() -> None:
    assert next_timestamp(make_timestamp(7, 0xFFFF), make_timestamp(0)) == make_timestamp(8, 0)


@given(TIMESTAMPS, TIMESTAMPS, WALL_TIMES)
def test_advance_clock_never_goes_back_or_beyond_drift(last: int, seen: int, wall: int) -> None:
    after = advance_clock(last, seen, wall)
    assert after >= last
    assert after == last or timestamp_to_millis(after) <= wall + DRIFT_MS_MAX


@given(TIMESTAMPS, st.lists(TIMESTAMPS, max_size=6), WALL_TIMES)
def test_advance_clock_ignores_order_and_repetition(last: int, seen: list[int], wall: int) -> None:
    def advance_through(stamps: list[int]) -> int:
        clock = last
        for item in stamps:
            clock = advance_clock(clock, item, wall)
        return clock

    assert advance_through(seen) == advance_through(seen[::-1]) == advance_through(seen + seen)


def test_future_starts_after_allowed_drift() -> None:
    assert not is_in_future(make_timestamp(1000 + DRIFT_MS_MAX, 0xFFFF), 1000)
    assert is_in_future(make_timestamp(1001 + DRIFT_MS_MAX), 1000)
