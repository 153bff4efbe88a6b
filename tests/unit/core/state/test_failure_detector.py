"""The failure detector learns an agent's heartbeat intervals and suspects unusual silence."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.core.state.presence import (
    AGENTS_MAX,
    INTERVAL_WINDOW,
    INTERVALS_MIN,
    PHI_MAX,
    ArrivalHistory,
    FailureDetector,
    get_suspicion_level,
)

LEASE_S = 1800.0
INTERVALS = st.lists(st.floats(0.01, LEASE_S - 1), max_size=2 * INTERVAL_WINDOW)
"""Shorter than the lease by more than any floating-point error in their sums."""


def learn_intervals(
    intervals: Sequence[float], *, start_s: float = 0.0, lease_s: float = LEASE_S
) -> ArrivalHistory:
    """Return the detector state after heartbeats at these intervals."""
    now_s = start_s
    rhythm = ArrivalHistory(lease_s=lease_s, last_s=now_s)
    for interval in intervals:
        now_s += interval
        rhythm = rhythm.with_arrival(now_s, lease_s)
    return rhythm


def get_level_after(rhythm: ArrivalHistory, silent_s: float) -> int:
    return get_suspicion_level(rhythm.compute_phi(rhythm.last_s + silent_s))


def test_suspicion_level_grows_with_phi() -> None:
    assert [get_suspicion_level(phi) for phi in (0, 2.9, 3, 4.9, 5, 7.9, 8, PHI_MAX)] == [
        0,
        0,
        1,
        1,
        2,
        2,
        3,
        3,
    ]


def test_regular_agent_is_suspected_after_a_few_missed_heartbeats() -> None:
    regular = learn_intervals([10.0] * INTERVALS_MIN)
    assert [get_level_after(regular, silent) for silent in (0, 10, 20)] == [0, 0, 0], (
        "one may be lost"
    )
    assert get_level_after(regular, 30) >= 1
    assert get_level_after(regular, 40) == 3


def test_slow_but_regular_agent_is_not_suspected() -> None:
    thinker = learn_intervals([300.0] * INTERVALS_MIN)
    assert get_level_after(thinker, 360) == 0
    assert get_level_after(thinker, 1200) == 3


def test_agent_with_short_and_long_intervals_is_not_suspected_in_a_long_one() -> None:
    mixed = learn_intervals(([10.0] * 12 + [300.0]) * 4)
    assert get_level_after(mixed, 360) == 0
    assert get_level_after(mixed, 900) == 3


def test_new_interval_is_learned() -> None:
    changed = learn_intervals([10.0] * 50 + [120.0] * INTERVAL_WINDOW)
    assert get_level_after(changed, 200) == 0
    back = learn_intervals([120.0] * 50 + [10.0] * INTERVAL_WINDOW)
    assert get_level_after(back, 60) == 3


def test_small_jitter_has_little_effect() -> None:
    noisy = learn_intervals([10.0, 9.5, 10.5, 10.2] * 8)
    assert get_level_after(noisy, 21) == 0
    assert get_level_after(noisy, 45) == 3


@pytest.mark.parametrize("lease_s", [10.0, 300.0, 3600.0])
def test_lease_is_used_until_intervals_are_known(lease_s: float) -> None:
    new = learn_intervals([1.0] * (INTERVALS_MIN - 1), lease_s=lease_s)
    assert get_level_after(new, lease_s * 3 / 4) == 0
    assert get_level_after(new, lease_s * 1.5) >= 1


def test_silence_longer_than_the_lease_is_not_learned() -> None:
    away = learn_intervals([10.0] * INTERVALS_MIN + [LEASE_S + 1] + [10.0])
    assert away.intervals == (10.0,) * (INTERVALS_MIN + 1)


@given(INTERVALS, st.lists(st.floats(0, 10 * LEASE_S), min_size=2, max_size=20))
def test_phi_never_decreases_during_silence(intervals: list[float], moments: list[float]) -> None:
    rhythm = learn_intervals(intervals)
    phis = [rhythm.compute_phi(rhythm.last_s + moment) for moment in sorted(moments)]
    assert all(0.0 <= phi <= PHI_MAX for phi in phis)
    assert all(earlier <= later + 1e-9 for earlier, later in pairwise(phis))


@given(INTERVALS, st.floats(0, 1e6))
def test_only_time_differences_matter(intervals: list[float], start_s: float) -> None:
    original, shifted = learn_intervals(intervals), learn_intervals(intervals, start_s=start_s)
    for silent in (0.0, 30.0, 600.0):
        phi = original.compute_phi(original.last_s + silent)
        assert shifted.compute_phi(shifted.last_s + silent) == pytest.approx(
            phi, rel=1e-3, abs=1e-3
        )


@given(st.lists(st.floats(-1e6, 1e6), max_size=200))
def test_arbitrary_arrival_times_keep_phi_in_range(times: list[float]) -> None:
    rhythm = ArrivalHistory(lease_s=LEASE_S, last_s=0.0)
    for now_s in times:
        rhythm = rhythm.with_arrival(now_s, LEASE_S)
        assert 0.0 <= rhythm.compute_phi(now_s) <= PHI_MAX
    assert len(rhythm.intervals) <= INTERVAL_WINDOW
    assert all(0.0 <= interval <= LEASE_S for interval in rhythm.intervals)


def test_detector_tracks_agents_separately_and_forgets_those_that_left() -> None:
    detector = FailureDetector[str]()
    for heartbeat in range(20):
        detector.record_arrival("quick", heartbeat * 10.0, 300.0)
        detector.record_arrival("gone", heartbeat * 10.0, 300.0)
    detector.record_arrival("new", 230.0, 300.0)
    detector.forget_agent("gone")
    suspicions = detector.compute_suspicions(240.0)
    assert {agent: suspicion.level for agent, suspicion in suspicions.items()} == {
        "quick": 3,
        "new": 0,
    }
    assert [
        get_suspicion_level(suspicion.phi_milli / 1000) for suspicion in suspicions.values()
    ] == [3, 0]


def test_learned_intervals_can_be_restored() -> None:
    before = FailureDetector[str]()
    for heartbeat in range(20):
        before.record_arrival("ann", heartbeat * 300.0, LEASE_S)
    learned = before.compute_suspicions(20 * 300.0)["ann"].intervals_ms
    later = FailureDetector[str]()
    later.restore_intervals("ann", learned)
    later.record_arrival("ann", 5.0, LEASE_S)
    assert later.compute_suspicions(365.0)["ann"].level == 0
    assert later.compute_suspicions(1300.0)["ann"].level == 3


def test_number_of_tracked_agents_is_bounded() -> None:
    detector = FailureDetector[int]()
    for number in range(AGENTS_MAX + 10):
        detector.record_arrival(number, float(number), 300.0)
    watched = detector.compute_suspicions(0.0)
    assert len(watched) == AGENTS_MAX
    assert 0 not in watched, "the member that was silent longest is dropped"
