"""Polling starts fast and slows down."""

from __future__ import annotations

from itertools import islice

from waggle.base.utils.polling import INTERVAL_S_MAX, INTERVAL_S_MIN, iter_poll_intervals


def test_interval_stays_small_compared_with_the_wait_so_far() -> None:
    waited_s, intervals = 0.0, list(islice(iter_poll_intervals(), 100))
    for interval_s in intervals:
        assert interval_s <= INTERVAL_S_MIN + waited_s / 9
        waited_s += interval_s
    assert intervals[-1] == max(intervals) == INTERVAL_S_MAX
