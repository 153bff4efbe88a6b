"""SVG paths for a race's timeline, with each lane 1000 wide and 100 high. This module is pure.

The template and the live updates use the same values, so they cannot disagree.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from waggle.agents.races.timeline import AgentTimeline, LanePhase, RaceTimeline, estimate_schedule
from waggle.base.utils.text import format_duration, format_size

WIDTH, HEIGHT = 1000, 100
TICK_COUNT = 6
"""The number of labeled intervals on the time axis."""
_TICK_INTERVALS_S = (
    1, 2, 5, 10, 15, 20, 30, 45, 60, 90, 120, 180, 300, 600, 900, 1200, 1800, 2700, 3600,
)  # fmt: skip
"""The allowed tick intervals. Longer intervals are whole hours."""
_PHASE_LABELS = {"waits": "waiting", "set-up": "setup", "works": "working", "tested": "testing"}


def build_chart_values(timeline: RaceTimeline, *, running: bool) -> dict[str, str]:
    """Return the chart's values by name. For example, `1-works` is run 1's working period."""
    concurrency = max(1, sum(lane.phase == "works" for lane in timeline.lanes))
    estimates = (
        estimate_schedule(timeline.lanes, timeline.begin_ms, timeline.end_ms, concurrency)
        if running
        else {}
    )
    elapsed_ms = timeline.end_ms - timeline.begin_ms
    last_ms = max([elapsed_ms, *(end for _, end in estimates.values())])
    tick_s = _choose_tick_interval(last_ms / 1000)
    chart = _Chart(timeline, tick_s * TICK_COUNT * 1000)
    values = {f"tick-{n}": format_duration(n * tick_s) for n in range(TICK_COUNT)}
    values["elapsed"] = format_duration(elapsed_ms / 1000)
    values["now"] = chart.draw_vertical_line(timeline.end_ms) if running else ""
    for lane in timeline.lanes:
        paths = chart.draw_lane(lane)
        if lane.slot in estimates:
            begin, end = estimates[lane.slot]
            paths["later"] = chart.draw_rectangle(
                timeline.begin_ms + begin, timeline.begin_ms + end, 40, 60
            )
        values |= {f"{lane.slot}-{name}": path for name, path in paths.items()}
    return values


def format_legend(timeline: RaceTimeline) -> str:
    """Return a sentence that explains the height of a lane."""
    if timeline.tests is not None:
        baseline_note = (
            f", and empty at the {timeline.base} that passed before any change"
            if timeline.base
            else ""
        )
        return (
            f"An agent's row in the chart is full when the agent reports that all {timeline.tests} "
            f"tests pass{baseline_note}."
        )
    max_size = max(
        (checkpoint.size for lane in timeline.lanes for checkpoint in lane.saved), default=0
    )
    return (
        "The height of an agent's row in the chart shows how large its change is. The full "
        f"height stands for {format_size(max_size)}." * bool(max_size)
    )


def _choose_tick_interval(last_s: float) -> int:
    """Return the shortest tick interval at which the axis covers `last_s` with some margin."""
    minimum_s = last_s * 1.02 / TICK_COUNT
    return next(
        (interval for interval in _TICK_INTERVALS_S if interval >= minimum_s),
        int(minimum_s // 3600 + 1) * 3600,
    )


class _Chart:
    """Scales a race's times and progress to chart coordinates."""

    def __init__(self, timeline: RaceTimeline, span_ms: int) -> None:
        self.timeline = timeline
        self.span_ms = span_ms
        self.max_size = (
            max(
                (checkpoint.size for lane in timeline.lanes for checkpoint in lane.saved), default=0
            )
            or 1
        )

    def format_x(self, at_ms: int) -> str:
        """Return the x coordinate of a timestamp."""
        return f"{(at_ms - self.timeline.begin_ms) * WIDTH / self.span_ms:.1f}".removesuffix(".0")

    def draw_vertical_line(self, at_ms: int) -> str:
        return f"M{self.format_x(at_ms)} 0V{HEIGHT}"

    def draw_rectangle(self, begin_ms: int, end_ms: int, top: int = 0, bottom: int = HEIGHT) -> str:
        return (
            f"M{self.format_x(begin_ms)} "
            f"{top}H{self.format_x(end_ms)}V{bottom}H{self.format_x(begin_ms)}Z"
        )

    def draw_lane(self, lane: AgentTimeline) -> dict[str, str]:
        """Return the paths of a lane by name."""

        def draw_phase(phase: str, top: int = 0, bottom: int = HEIGHT) -> str:
            matching = (lane_phase for lane_phase in lane.phases if lane_phase.phase == phase)
            return "".join(
                self.draw_rectangle(
                    lane_phase.begin_ms, self._get_phase_end(lane_phase), top, bottom
                )
                for lane_phase in matching
            )

        return {
            "set-up": draw_phase("set-up", 44, 56),
            "works": draw_phase("works"),
            "tested": draw_phase("tested", 20, 80),
            "steps": "".join(
                self._draw_progress_steps(lane, lane_phase)
                for lane_phase in lane.agent_running_phases
            ),
            "saved": "".join(
                f"M{self.format_x(checkpoint.at_ms)} {HEIGHT}v-12" for checkpoint in lane.saved
            ),
            "later": "",
        }

    def _get_phase_end(self, phase: LanePhase) -> int:
        return self.timeline.end_ms if phase.end_ms is None else phase.end_ms

    def _draw_progress_steps(self, lane: AgentTimeline, phase: LanePhase) -> str:
        """Return a step path of the agent's progress during one working phase."""
        end_ms, path = self._get_phase_end(phase), ""
        for at_ms, level in self._iter_progress_levels(lane):
            if phase.begin_ms <= at_ms <= end_ms:
                path = path or f"M{self.format_x(at_ms)} {HEIGHT}"
                path += f"H{self.format_x(at_ms)}V{HEIGHT - level}"
        return f"{path}H{self.format_x(end_ms)}V{HEIGHT}Z" if path else ""

    def _iter_progress_levels(self, lane: AgentTimeline) -> Iterator[tuple[int, int]]:
        tests, base = self.timeline.tests, self.timeline.base or 0
        if tests is None:
            for checkpoint in lane.saved:
                yield checkpoint.at_ms, round(checkpoint.size * HEIGHT / self.max_size)
            return
        if tests <= base:
            base = 0
        for report in lane.claims:
            yield (
                report.at_ms,
                max(0, min(HEIGHT, round((report.passing - base) * HEIGHT / (tests - base)))),
            )


def build_lane_labels(lanes: Sequence[AgentTimeline]) -> dict[str, str]:
    """Return the live labels of each lane: its state, and reported and actual test counts."""
    labels = {}
    for lane in lanes:
        last = lane.claims[-1] if lane.claims else None
        labels[f"{lane.slot}-state"] = describe_lane_state(lane)
        labels[f"{lane.slot}-reported"] = str(last.passing) if last else ""
        labels[f"{lane.slot}-tests"] = _format_test_result(lane)
    return labels


def describe_lane_state(lane: AgentTimeline) -> str:
    """Return a one-word state for a lane, or its status if it ended unsuccessfully."""
    if lane.phase == "done" and lane.status not in {None, "done"}:
        return str(lane.status)
    if lane.phase != "done" and lane.phases and lane.phases[-1].end_ms is not None:
        return "unfinished"  # its race was stopped or killed
    return _PHASE_LABELS.get(lane.phase, lane.phase)


def _format_test_result(lane: AgentTimeline) -> str:
    if lane.passed is not None and lane.passed == lane.tests and lane.is_good is False:
        return "fail"  # a full count would read as a pass
    if lane.passed is not None:
        return f"{lane.passed}/{lane.tests}"
    return "" if lane.is_good is None else "pass" if lane.is_good else "fail"
