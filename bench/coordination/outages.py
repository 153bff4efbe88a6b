"""When devices are offline, and when a write can get through."""

from __future__ import annotations

import random
from bisect import bisect_right
from collections.abc import Sequence

from bench.coordination.protocols import Protocol

MEAN_OUTAGE_S = 1800.0
"""The mean duration of an outage."""

Spans = Sequence[float]
"""The times at which availability changes: up from the start until the first, then down, and so on.
"""


def draw_outages(rng: random.Random, share: float, seconds: float) -> Spans:
    """Draw when a device is online, given the `share` of the time that it is offline."""
    if not share:
        return ()
    transitions: list[float] = []
    on, at = rng.random() >= share, 0.0
    if not on:
        transitions.append(0.0)
    while at < 2 * seconds:  # work that is in progress at the end may look further ahead
        at += rng.expovariate(1 / (MEAN_OUTAGE_S * (1 - share) / share if on else MEAN_OUTAGE_S))
        transitions.append(at)
        on = not on
    return transitions


def is_available(spans: Spans, at: float) -> bool:
    """Return whether `spans` is up at the time `at`."""
    return not bisect_right(spans, at) % 2


def find_last_available(spans: Spans, at: float) -> float:
    """Return the last time up to `at` at which `spans` was up."""
    index = bisect_right(spans, at)
    return spans[index - 1] if index % 2 else at


def find_next_available(spans: Spans, at: float) -> float:
    """Return the first time from `at` onwards at which `spans` is up."""
    index = bisect_right(spans, at)
    return at if not index % 2 else spans[index] if index < len(spans) else float("inf")


def find_finish_time(spans: Spans, at: float, seconds: float) -> float:
    """Return when `seconds` of work are finished, if it pauses while `spans` is down."""
    index = bisect_right(spans, at)
    if index % 2:
        at = find_next_available(spans, at)
        index += 1
    while index < len(spans) and at + seconds > spans[index]:
        seconds -= spans[index] - at
        at = spans[index + 1] if index + 1 < len(spans) else float("inf")
        index += 2
    return at + seconds


def compute_write_availability(
    protocol: Protocol, online: Sequence[Spans], server: Spans
) -> list[Spans]:
    """Return for each device when it can reach the devices that `protocol` requires."""
    if protocol.reach in {"server", "person"}:
        return [_combine_spans([timeline, server], 2) for timeline in online]
    enough = protocol.compute_quorum(len(online))
    if not any(online) or enough == 1:
        return list(online)
    quorum_spans = _combine_spans(online, enough)
    return [_combine_spans([timeline, quorum_spans], 2) for timeline in online]


def _combine_spans(spans: Sequence[Spans], enough: int) -> Spans:
    """Return when at least `enough` of `spans` are up simultaneously."""
    if not any(spans):
        return ()
    changes = sorted(
        (at, -1 if index % 2 == 0 else 1) for timeline in spans for index, at in enumerate(timeline)
    )
    count, transitions = len(spans), list[float]()
    for index, (at, step) in enumerate(changes):
        count += step
        if index + 1 < len(changes) and changes[index + 1][0] == at:
            continue
        if (count >= enough) == bool(len(transitions) % 2):
            transitions.append(at)
    return transitions
