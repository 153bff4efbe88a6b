"""The event log of a race, and the timeline that is built from it."""

from __future__ import annotations

import os
from itertools import pairwise
from typing import get_args

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.conftest import START_MS, World

from waggle.agents.races.event_log import (
    EVENT_LOG_BYTES_MAX,
    EVENTS_FILE,
    LoggedEvent,
    read_events,
    wrap_with_event_log,
)
from waggle.agents.races.timeline import AgentTimeline, build_timeline, estimate_schedule
from waggle.core.events import Event, EventName
from waggle.core.log.space import LocalSpace
from waggle.isolation.clients.output.self_reported_tests import parse_pass_count

TASK = "7" * 64


def make_event(
    at_s: int, event: EventName, slot: int | None = None, **fields: object
) -> LoggedEvent:
    agent = None if slot is None else f"agent-{slot}"
    return LoggedEvent(event=event, task="", slot=slot, agent=agent, at_ms=at_s * 1000, **fields)  # type: ignore[arg-type]


RACE = [
    make_event(0, "planned", 1),
    make_event(0, "planned", 2),
    make_event(1, "set_up"),
    make_event(5, "started", 1),
    make_event(6, "doing", 1, message="26 of 44 tests pass", tests=44, fails=18),
    make_event(9, "checkpoint", 1, size=70),
    make_event(
        10, "doing", 1, message="kept order at fares.py:15: passing 40/44", tests=44, fails=4
    ),
    make_event(20, "ended", 1, status="done", duration_ms=15_000),
    make_event(20, "started", 2),
    make_event(21, "checking", 1),
    make_event(24, "check", 1, exit=1, tests=44, fails=4),
    make_event(24, "check", 1, exit=0, tests=2, fails=0),
]


def list_phases(lane: AgentTimeline) -> list[tuple[str, int, int | None]]:
    """Return a lane's phases, with their times in seconds."""
    return [
        (item.phase, item.begin_ms // 1000, None if item.end_ms is None else item.end_ms // 1000)
        for item in lane.phases
    ]


def test_timeline_has_one_lane_per_agent() -> None:
    timeline = build_timeline(RACE, 30_000)
    assert timeline is not None
    first, second = timeline.lanes
    assert list_phases(first) == [
        ("waits", 0, 1), ("set-up", 1, 5), ("works", 5, 20), ("done", 20, 21), ("tested", 21, 24),
        ("done", 24, None),
    ]  # fmt: skip
    assert list_phases(second) == [
        ("waits", 0, 1),
        ("set-up", 1, 5),
        ("waits", 5, 20),
        ("works", 20, None),
    ]
    assert [(first.at_ms, first.passing, first.of) for first in first.claims] == [
        (6000, 26, 44),
        (10_000, 40, 44),
    ]
    assert (first.status, first.passed, first.tests, first.is_good) == ("done", 42, 46, False)
    assert [saved.size for saved in first.saved] == [70]
    assert first.recent_lines[-1].startswith("kept order")
    assert (timeline.base, timeline.tests, timeline.end_ms) == (26, 44, 30_000)
    assert estimate_schedule(timeline.lanes, 0, 30_000, 1) == {2: (30_000, 35_000)}


def test_killed_race_ends_at_its_last_event_and_can_resume() -> None:
    killed = build_timeline(RACE[:7], None)
    assert killed is not None
    assert list_phases(killed.lanes[0])[-1] == ("works", 5, 10)
    later = [make_event(900, "planned", 1), make_event(901, "started", 1)]
    resumed = build_timeline([*RACE[:7], *later], 950_000)
    assert resumed is not None
    worked = [(item.begin_ms, item.end_ms) for item in resumed.lanes[0].agent_running_phases]
    assert worked == [(5000, 10_000), (901_000, None)]
    assert build_timeline([], 1) is None


@given(
    st.lists(
        st.builds(
            make_event,
            st.integers(0, 50),
            st.sampled_from(get_args(EventName)),
            st.sampled_from([None, 1, 2, 3]),
            message=st.sampled_from([None, "says something"]),
            tests=st.sampled_from([None, 0, 4, 5, 100]),
        ),
        min_size=1,
    ),
    st.sampled_from([None, 60_000]),
)
def test_phases_never_overlap_for_any_events(events: list[LoggedEvent], now_ms: int | None) -> None:
    timeline = build_timeline(events, now_ms)
    assert timeline is not None
    for lane in timeline.lanes:
        for phase, next_phase in pairwise(lane.phases):
            assert phase.end_ms is not None
            assert phase.begin_ms <= phase.end_ms <= next_phase.begin_ms
        for phase in lane.phases:
            assert (
                timeline.begin_ms
                <= phase.begin_ms
                <= (phase.end_ms or timeline.end_ms)
                <= timeline.end_ms
            )
        assert all(claim.passing <= claim.of for claim in lane.claims)
    times = estimate_schedule(timeline.lanes, timeline.begin_ms, timeline.end_ms, 2)
    assert all(0 <= begin <= end for begin, end in times.values())


@pytest.mark.parametrize(
    ("text", "counts"),
    [
        ("tried 40, passing 33/44", (33, 44)),
        ("40 of 44 tests pass (26 before)", (40, 44)),
        ("7/9 passed", (7, 9)),
        ("=== 3 failed, 41 passed in 2.1s ===", (41, 44)),
        ("44 passed in 2.1s", (44, 44)),
        ("test result: FAILED. 41 passed; 3 failed; 0 ignored", (41, 44)),
        ("Tests:       3 failed, 41 passed, 44 total", (41, 44)),
        ("3 failed, 41 passed\n\n1 failed, 43 passed", (43, 44)),
        ("passing 50/44", None),
        ("all tests pass", None),
        ("runs pytest -q", None),
    ],
)
def test_pass_count_is_parsed_from_agent_output(text: str, counts: tuple[int, int] | None) -> None:
    assert parse_pass_count(text) == counts


def test_counts_for_other_test_sets_are_ignored() -> None:
    events = [
        make_event(0, "started", 1),
        make_event(1, "doing", 1, message="its own new test", tests=1, fails=0),
        make_event(2, "doing", 1, message="all", tests=46, fails=6),
        make_event(3, "doing", 2, message="a boast", tests=900_000, fails=0),
    ]
    timeline = build_timeline(events, None, (26, 44))
    assert timeline is not None
    assert [[item.passing for item in lane.claims] for lane in timeline.lanes] == [[40], []]
    assert (timeline.base, timeline.tests) == (26, 44)
    silent = build_timeline(events[:1], None, (26, 44))
    assert silent is not None
    assert silent.tests is None


# --- The event log -------------------------------------------------------------------------------


def test_events_are_logged_with_timestamps(space: LocalSpace) -> None:
    os.makedirs(space.get_run_path(TASK))
    received: list[Event] = []
    on_event = wrap_with_event_log(space, received.append)
    event = Event(event="doing", task=TASK, slot=1, agent="ann", message="a\x1b[2Jb\nc", log="/x")
    on_event(event)
    on_event(Event(event="warning", task="", message="of no task"))
    with open(space.get_run_path(TASK, EVENTS_FILE), "ab") as file:
        file.write(b'{"event":"of a later version","task":"","at_ms":1}\n{"event":"do')
    (logged,) = read_events(space, TASK)
    assert (logged.at_ms, logged.slot, logged.message, logged.log) == (
        START_MS,
        1,
        "a [2Jb c",
        None,
    )
    assert received[0] is event
    assert len(received) == 2
    assert os.stat(space.get_run_path(TASK, EVENTS_FILE)).st_mode & 0o077 == 0, (
        "it has agents' words"
    )


def test_race_continues_if_the_event_log_is_unwritable(space: LocalSpace) -> None:
    received: list[Event] = []
    on_event = wrap_with_event_log(space, received.append)
    on_event(Event(event="started", task=TASK, slot=1))
    assert not os.path.exists(space.get_run_path(TASK)), "no agent of this device works on it"
    os.makedirs(space.get_run_path(TASK, EVENTS_FILE))  # a directory in place of the file
    on_event(Event(event="started", task=TASK, slot=1))
    assert len(received) == 2
    assert list(read_events(space, TASK)) == []


def test_event_log_is_bounded_and_keeps_both_ends(world: World) -> None:
    space = world.open_space()
    os.makedirs(space.get_run_path(TASK))
    on_event = wrap_with_event_log(space, lambda _event: None)
    max_size = 0
    on_event(Event(event="started", task=TASK, slot=1))
    for number in range(12_000):
        world.clock.advance_ms(250)
        on_event(Event(event="doing", task=TASK, slot=1, message=f"{number} {'x' * 150}"))
        max_size = max(max_size, os.path.getsize(space.get_run_path(TASK, EVENTS_FILE)))
    on_event(Event(event="ended", task=TASK, slot=1, status="done"))
    logged = list(read_events(space, TASK))
    assert max_size <= EVENT_LOG_BYTES_MAX + 1000
    assert (logged[0].event, logged[-1].event) == ("started", "ended")
    timeline = build_timeline(logged, None)
    assert timeline is not None
    assert timeline.end_ms - timeline.begin_ms == 12_000 * 250
    gaps = [after.at_ms - item.at_ms for item, after in pairwise(logged)]
    assert max(gaps) < 12_000 * 250 / 100, "its whole time is told"
