"""A race's timeline, with one lane per agent, built from the events in `event_log`. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from statistics import median_low
from typing import Literal

import msgspec

from waggle.agents.races.event_log import LoggedEvent
from waggle.base.utils.model import Model
from waggle.core.events import EndStatus

Phase = Literal["waits", "set-up", "works", "tested", "done"]
"""The state of a lane: queued, waiting for shared setup, agent running, being tested, or done."""
RECENT_LINES_MAX = 8
"""The number of recent output lines that a lane keeps."""


class LanePhase(Model, frozen=True):
    """A time span that a lane spent in one phase."""

    phase: Phase
    begin_ms: int
    end_ms: int | None
    """None if the phase is still in progress."""


class SavedWork(Model, frozen=True):
    """A checkpoint."""

    at_ms: int
    size: int
    """The number of bytes that are new compared with the base."""


class ClaimedTests(Model, frozen=True):
    """A test count as the agent reported it."""

    at_ms: int
    passing: int
    of: int


class AgentTimeline(Model, frozen=True, kw_only=True):
    """One agent's timeline in a race."""

    slot: int
    agent: str
    phases: tuple[LanePhase, ...] = ()
    status: EndStatus | None = None
    """How the agent's run ended, or None if it has not."""
    saved: tuple[SavedWork, ...] = ()
    claims: tuple[ClaimedTests, ...] = ()
    recent_lines: tuple[str, ...] = ()
    """The most recent output lines, oldest first."""
    passed: int | None = None
    """The number of tests that the candidate passed, once they have run."""
    tests: int | None = None
    is_good: bool | None = None
    """Whether the candidate passed. Runners that report no individual tests provide only this."""

    @property
    def phase(self) -> Phase:
        """The current phase."""
        return self.phases[-1].phase if self.phases else "waits"

    @property
    def agent_running_phases(self) -> tuple[LanePhase, ...]:
        """The phases in which the agent ran. A resumed agent has more than one."""
        return tuple(phase for phase in self.phases if phase.phase == "works")


class RaceTimeline(Model, frozen=True, kw_only=True):
    """The timeline of a whole race."""

    begin_ms: int
    end_ms: int
    """The current time while the race runs; afterwards, the time of its last event."""
    lanes: tuple[AgentTimeline, ...]
    base: int | None = None
    """The number of tests that passed on the base."""
    tests: int | None = None
    """The total number of tests, or None if no agent reported a count."""


def build_timeline(
    events: Iterable[LoggedEvent],
    now_ms: int | None,
    baseline_counts: tuple[int, int] | None = None,
) -> RaceTimeline | None:
    """Return the timeline for `events`, or None if there are none.

    `now_ms` is the current time while the race runs, and None otherwise. `baseline_counts` is the
    (passed, total) test count on the base; without it, the count is inferred from the agents'
    reports. A killed run has no end event, so it ends with the last recorded event.
    """
    sorted_events = sorted(events, key=lambda event: event.at_ms)
    if not sorted_events:
        return None
    builders = _build_lanes(sorted_events)
    end_ms = max(now_ms or 0, sorted_events[-1].at_ms)
    lanes = [builders[slot].build_lane(None if now_ms else end_ms) for slot in sorted(builders)]
    claims_by_lane = [lane.claims for lane in lanes if lane.claims]
    if claims_by_lane and baseline_counts is None:
        tests = median_low(claims[-1].of for claims in claims_by_lane)
        baseline_counts = min(claims[0].passing for claims in claims_by_lane), tests
    if baseline_counts is not None:
        lanes = [_drop_partial_test_counts(lane, baseline_counts[1]) for lane in lanes]
    has_counts = baseline_counts is not None and any(lane.claims for lane in lanes)
    return RaceTimeline(
        begin_ms=sorted_events[0].at_ms,
        end_ms=end_ms,
        lanes=tuple(lanes),
        base=baseline_counts[0] if baseline_counts and has_counts else None,
        tests=baseline_counts[1] if baseline_counts and has_counts else None,
    )


def _drop_partial_test_counts(lane: AgentTimeline, tests: int) -> AgentTimeline:
    """Return `lane` without the reported counts whose total is far from `tests`."""
    claims = (claim for claim in lane.claims if abs(claim.of - tests) * 5 <= tests)
    return msgspec.structs.replace(lane, claims=tuple(claims))


def _build_lanes(events: Iterable[LoggedEvent]) -> dict[int, _LaneBuilder]:
    """Return a lane builder for each slot, given `events` in chronological order."""
    builders: dict[int, _LaneBuilder] = {}
    previous_ms = 0
    for event in events:
        if event.slot is not None:
            builder = builders.setdefault(event.slot, _LaneBuilder(event.slot, event.agent or ""))
            if event.event == "planned":  # if again, the previous race was stopped or killed
                builder.end_phase(previous_ms)
            builder.record_event(event)
        elif event.event in _SHARED_SETUP_EVENTS:
            for builder in builders.values():
                builder.record_shared_setup(event)
        if event.event == "started":  # setup is over, so the other agents now wait for a free slot
            for builder in builders.values():
                if builder.phase == "set-up":
                    builder.enter_phase("waits", event.at_ms)
        if event.event != "planned":
            previous_ms = event.at_ms
    return builders


_SHARED_SETUP_EVENTS = frozenset({"set_up", "rehearsal"})
"""Events for the setup that all agents wait for."""


class _LaneBuilder:
    """Builds a lane from events."""

    def __init__(self, slot: int, agent: str) -> None:
        self.lane = AgentTimeline(slot=slot, agent=agent)
        self.phases: list[LanePhase] = []
        self.saved: list[SavedWork] = []
        self.claims: list[ClaimedTests] = []
        self.lines: list[str] = []

    @property
    def phase(self) -> Phase | None:
        return self.phases[-1].phase if self.phases else None

    def enter_phase(self, phase: Phase, at_ms: int) -> None:
        """End the current phase and begin `phase`."""
        if self.phase == phase and self.phases[-1].end_ms is None:
            return
        self.end_phase(at_ms)
        self.phases.append(LanePhase(phase, at_ms, None))

    def end_phase(self, at_ms: int) -> None:
        """End the current phase if it is still open."""
        if self.phases and self.phases[-1].end_ms is None:
            last = self.phases.pop()
            self.phases.append(LanePhase(last.phase, last.begin_ms, max(last.begin_ms, at_ms)))

    def record_shared_setup(self, event: LoggedEvent) -> None:
        """Apply a setup event that concerns all agents."""
        if self.phase == "waits":
            self.enter_phase("set-up", event.at_ms)

    def record_event(self, event: LoggedEvent) -> None:
        """Apply an event that concerns this agent."""
        at_ms = event.at_ms
        match event.event:
            case "planned":
                has_ended = event.status not in {None, "paused"}
                self.enter_phase("done" if has_ended else "waits", at_ms)
            case "started":
                self.lane = msgspec.structs.replace(self.lane, status=None)
                self.enter_phase("works", at_ms)
            case "doing" if event.message:
                self._record_activity(event, event.message)
            case "checkpoint":
                self.saved.append(SavedWork(at_ms, event.size or 0))
            case "ended":
                self.lane = msgspec.structs.replace(self.lane, status=event.status)
                self.enter_phase("done", at_ms)
            case "waiting":
                self.enter_phase("waits", at_ms)
            case "checking":
                self.lane = msgspec.structs.replace(
                    self.lane, passed=None, tests=None, is_good=None
                )
                self.enter_phase("tested", at_ms)
            case "check":
                self._record_test_result(event)
                self.enter_phase("done", at_ms)

    def _record_activity(self, event: LoggedEvent, line: str) -> None:
        self.lines = [*self.lines, line][-RECENT_LINES_MAX:]
        if event.tests is not None:
            claim = ClaimedTests(event.at_ms, event.tests - (event.fails or 0), event.tests)
            last = self.claims[-1] if self.claims else None
            if last is None or (last.passing, last.of) != (claim.passing, claim.of):
                self.claims.append(claim)

    def _record_test_result(self, event: LoggedEvent) -> None:
        """Add the result of one test command to the lane's totals."""
        tests, passed = self.lane.tests, self.lane.passed
        if event.tests is not None:
            tests = (tests or 0) + event.tests
            passed = (passed or 0) + event.tests - (event.fails or 0)
        is_good = self.lane.is_good is not False and event.exit == 0
        self.lane = msgspec.structs.replace(self.lane, tests=tests, passed=passed, is_good=is_good)

    def build_lane(self, end_ms: int | None) -> AgentTimeline:
        """Return the lane. `end_ms` is when the race ended, or None while it runs."""
        if end_ms is not None and self.phase != "done":
            self.end_phase(end_ms)
        return msgspec.structs.replace(
            self.lane,
            phases=tuple(self.phases),
            saved=tuple(self.saved),
            claims=tuple(self.claims),
            recent_lines=tuple(self.lines),
        )


def estimate_schedule(
    lanes: Sequence[AgentTimeline], begin_ms: int, now_ms: int, jobs: int
) -> dict[int, tuple[int, int]]:
    """Estimate the start and end time of each running or waiting agent, by slot.

    The estimate uses the median duration of this race's finished agents, so it is empty until one
    has finished.
    """
    durations = sorted(
        sum((phase.end_ms or now_ms) - phase.begin_ms for phase in lane.agent_running_phases)
        for lane in lanes
        if lane.status is not None and lane.agent_running_phases
    )
    if not durations:
        return {}
    median_ms = durations[len(durations) // 2]
    estimates: dict[int, tuple[int, int]] = {}
    free_at_ms = [now_ms] * jobs
    for lane in lanes:
        if lane.phase == "works":
            end = max(now_ms, lane.phases[-1].begin_ms + median_ms)
            free_at_ms.remove(min(free_at_ms))
            free_at_ms.append(end)
            estimates[lane.slot] = now_ms, end
    for lane in lanes:
        if lane.phase in {"waits", "set-up"}:
            start_ms = min(free_at_ms)
            free_at_ms.remove(start_ms)
            free_at_ms.append(start_ms + median_ms)
            estimates[lane.slot] = start_ms, start_ms + median_ms
    return {slot: (a - begin_ms, b - begin_ms) for slot, (a, b) in estimates.items()}
