"""The SVG paths of a race's timeline."""

from __future__ import annotations

import re
from typing import Any

from tests.conftest import START_MS

from waggle.agents.races.event_log import LoggedEvent
from waggle.agents.races.timeline import build_timeline
from waggle.interfaces.web import timeline_chart


def make_event(at_s: float, event: Any, slot: int, **fields: Any) -> LoggedEvent:
    at_ms = START_MS + int(at_s * 1000)
    return LoggedEvent(event=event, task="", slot=slot, agent="ann", at_ms=at_ms, **fields)


def test_lanes_are_drawn_to_scale() -> None:
    events = [
        make_event(0, "planned", 1),
        make_event(0, "planned", 2),
        make_event(6, "started", 1),
        make_event(12, "doing", 1, message="2", tests=10, fails=8),
        make_event(18, "doing", 1, message="6", tests=10, fails=4),
        make_event(20, "checkpoint", 1, size=4),
        make_event(30, "ended", 1, status="done"),
    ]
    timeline = build_timeline(events, START_MS + 30_000)
    assert timeline is not None
    drawn = timeline_chart.build_chart_values(timeline, running=True)
    assert [drawn[f"tick-{n}"] for n in range(timeline_chart.TICK_COUNT)] == [
        "0 s", "10 s", "20 s", "30 s", "40 s", "50 s",
    ]  # fmt: skip
    assert drawn["1-works"] == "M100 0H500V100H100Z"
    assert drawn["1-steps"] == "M200 100H200V100H300V50H500V100Z", "half of what was missing"
    assert drawn["1-saved"] == "M333.3 100v-12"
    assert drawn["now"] == "M500 0V100"
    assert drawn["2-later"] == "M500 40H900V60H500Z", "as long as the first took"
    ended = timeline_chart.build_chart_values(timeline, running=False)
    assert (ended["now"], ended["2-later"]) == ("", "")
    assert all(
        re.fullmatch(r"[MHVvZ\d. -]*", path)
        for name, path in ended.items()
        if "-" in name and "tick" not in name
    )


def test_lane_height_is_change_size_without_reported_tests() -> None:
    events = [
        make_event(0, "started", 1),
        make_event(10, "checkpoint", 1, size=50),
        make_event(20, "checkpoint", 1, size=200),
        make_event(30, "ended", 1, status="timeout"),
    ]
    timeline = build_timeline(events, None)
    assert timeline is not None
    assert "stands for 200 bytes" in timeline_chart.format_legend(timeline)
    steps = timeline_chart.build_chart_values(timeline, running=False)["1-steps"]
    assert re.findall(r"V(\d+)", steps) == ["75", "0", "100"]
    assert timeline_chart.build_lane_labels(timeline.lanes)["1-state"] == "timeout"
