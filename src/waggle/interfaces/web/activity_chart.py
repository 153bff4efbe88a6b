"""The activity chart, which shows when each agent client worked during a queue run."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import Struct

from waggle.agents.records.runs import PlannedRun
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import format_cost
from waggle.interfaces.web.diff_align import merge_spans


class Bar(Struct, frozen=True):
    """A period on the chart, in thousandths of its width."""

    start: int
    length: int
    paused: bool = False


class ClientActivity(Struct, frozen=True, kw_only=True):
    """One client's activity during the charted period."""

    name: str
    candidates: int
    cost: str
    """What its runs have cost, or "" if that is known for none."""
    bars: tuple[Bar, ...]
    note: str


def summarize_activity(
    runs: Iterable[PlannedRun], begin_ms: int, end_ms: int
) -> list[ClientActivity]:
    """Return each client's activity between two times, those with most candidates first."""
    groups = group_by(runs, lambda run: run.name.partition(".")[0])
    activities = [
        _summarize_client(name, group, begin_ms, end_ms) for name, group in groups.items()
    ]
    return sorted(activities, key=lambda activity: (-activity.candidates, activity.name))


def _summarize_client(
    name: str, runs: Sequence[PlannedRun], begin_ms: int, end_ms: int
) -> ClientActivity:
    costs = [run.cost_microusd for run in runs if run.cost_microusd is not None]
    running, paused = list[tuple[int, int]](), list[tuple[int, int]]()
    for run in runs:
        ended = timestamp_to_millis(run.ended_at)
        running.append((ended - run.duration_ms, ended))
        if run.status == "paused":
            other_starts = [
                timestamp_to_millis(other.ended_at) - other.duration_ms
                for other in runs
                if other is not run
            ]
            resumed = min((started for started in other_starts if started > ended), default=end_ms)
            paused.append((ended, min(run.until or resumed, resumed)))
    scale = 1000 / max(end_ms - begin_ms, 1)

    def build_bars(spans: Iterable[tuple[int, int]], *, paused: bool) -> Iterable[Bar]:
        for start, end in merge_spans(spans):
            left, right = max(start, begin_ms) - begin_ms, min(end, end_ms) - begin_ms
            if right > left:
                yield Bar(int(left * scale), max(int((right - left) * scale), 4), paused)

    pause_notes = [run.note for run in runs if run.status == "paused" and run.note]
    return ClientActivity(
        name=name,
        candidates=sum(run.candidate is not None for run in runs),
        cost=format_cost(sum(costs), len(runs) - len(costs)) if costs else "",
        bars=(*build_bars(paused, paused=True), *build_bars(running, paused=False)),
        note=pause_notes[-1] if pause_notes else "",
    )
