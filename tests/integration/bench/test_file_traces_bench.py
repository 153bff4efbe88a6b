"""The trace benchmark notices each fault that it counts, and fails on a missed goal."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from random import Random

import pytest
from bench.file_traces.device import SimulatedClock
from bench.file_traces.edits import LineRecord
from bench.file_traces.measure import measure_trace
from bench.file_traces.replay import Counts, TraceReplay
from bench.file_traces.report import find_missed_goals, format_results
from bench.file_traces.traces import WORKLOADS, Event, Team, Trace, Workload, generate_traces
from bench.file_traces.union_devices import UnionDevice, UnionHub
from bench.file_traces.waggle_devices import open_waggle_devices

DELETION_SEED = 2
STALE_WRITE = (
    Event(10, 0, "read"),
    Event(11, 1, "write"),
    Event(20, 0, "write", DELETION_SEED),
)
"""An agent reads, a script appends a line, and the agent writes its copy with a deletion."""


class ReportingDevice(UnionDevice):
    """Reports every line that its file has ever had."""

    lines: Sequence[str] = ()

    def write(self, text: str, *, by_rename: bool) -> None:
        self.lines = [*self.lines, *text.splitlines()]
        super().write(text, by_rename=by_rename)

    def list_reported_lines(self) -> Sequence[str]:
        return self.lines


class AppendingDevice(UnionDevice):
    """Appends each written text to the previous one."""

    def write(self, text: str, *, by_rename: bool) -> None:
        super().write(self.peek() + text, by_rename=by_rename)


class OfflineDevice(UnionDevice):
    def pull(self, other: UnionDevice) -> None:
        pass


def build_trace(*, devices: int = 1, has_daemon: bool = True) -> Trace:
    habits = ("rewrite", "append")
    workload = Workload(style="label", habits=habits, has_daemon=has_daemon, duration_s=60)
    return Trace(workload=workload, team=Team(2, devices), seed=0, events=STALE_WRITE)


def replay_on(device_type: type[UnionDevice], trace: Trace, directory: Path) -> Counts:
    record = LineRecord("label")
    clock = SimulatedClock()
    hub = UnionHub(directory, record.create_initial_text(Random(0)))
    devices = [device_type(hub, clock) for _ in range(trace.team.devices)]
    return TraceReplay(trace, record, clock, devices).run()


def build_passing_results() -> dict[str, dict[str, Counts]]:
    counts = dict.fromkeys(WORKLOADS, Counts(traces=1, stamped=1))
    return {system: dict(counts) for system in ("stamp", "plain", "union")}


def test_stale_write_counts_as_a_silent_loss(tmp_path: Path) -> None:
    counts = replay_on(UnionDevice, build_trace(), tmp_path)
    assert counts == Counts(traces=1, written=9, lost_silently=1, removed=1)


def test_line_that_no_scan_saw_counts_as_overwritten(tmp_path: Path) -> None:
    counts = replay_on(UnionDevice, build_trace(has_daemon=False), tmp_path)
    assert counts == Counts(traces=1, written=9, overwritten=1, removed=1)


def test_reports_are_split_into_losses_and_false_alarms(tmp_path: Path) -> None:
    counts = replay_on(ReportingDevice, build_trace(), tmp_path)
    assert (counts.lost_silently, counts.lost_reported, counts.false_alarms) == (0, 1, 1)


def test_copies_and_undone_removals_are_counted(tmp_path: Path) -> None:
    counts = replay_on(AppendingDevice, build_trace(), tmp_path)
    assert (counts.lost, counts.surplus, counts.undone) == (0, 15, 1)


def test_devices_with_different_texts_count_as_diverged(tmp_path: Path) -> None:
    assert replay_on(OfflineDevice, build_trace(devices=2), tmp_path).diverged == 1


def test_stamp_keeps_the_line_and_the_deletion() -> None:
    assert measure_trace("stamp", build_trace()) == Counts(
        traces=1, written=9, removed=1, stamped=1
    )


def test_waggle_devices_exchange_their_edits() -> None:
    counts = measure_trace("plain", build_trace(devices=2))
    assert (counts.lost, counts.diverged, counts.stamped) == (0, 0, 0)


def test_waggle_device_lists_what_files_reports(tmp_path: Path) -> None:
    clock = SimulatedClock()
    text = "- one\n- two\n- three\n- four\n"
    with open_waggle_devices(tmp_path, clock, text, build_trace(), stamp=False) as (device,):
        for version in (text, "- one\n"):
            device.read()
            device.write(version, by_rename=False)
            device.scan()
            clock.elapsed_s += 10
            device.synchronize()
        assert device.list_reported_lines() == ["- two", "- three", "- four"]


def test_seed_still_gives_the_trace_that_was_measured() -> None:
    trace = next(generate_traces(WORKLOADS["labels"], 0))
    counts = measure_trace("union", trace)
    assert counts == Counts(traces=1, written=38, lost_silently=11, removed=10, undone=2)


@pytest.mark.parametrize(
    ("system", "workload", "fault", "is_missed"),
    [
        ("stamp", "careless", Counts(lost_reported=1), True),
        ("stamp", "lone-agent", Counts(undone=1), True),
        ("stamp", "log", Counts(traces=1, stamped=0), True),
        ("plain", "no-daemon", Counts(lost_silently=1), True),
        ("plain", "log", Counts(surplus=1), True),
        ("plain", "labels", Counts(diverged=1), True),
        ("plain", "labels", Counts(lost_reported=1), False),
        ("plain", "lone-agent", Counts(undone=1), False),
        ("union", "labels", Counts(lost_silently=1), False),
    ],
)
def test_fault_misses_a_goal(system: str, workload: str, fault: Counts, *, is_missed: bool) -> None:
    results = build_passing_results()
    results[system][workload] += fault
    assert bool(list(find_missed_goals(results))) == is_missed


def test_table_has_a_column_for_each_system() -> None:
    results = build_passing_results()
    results["union"]["labels"] += Counts(written=1400, lost_silently=5)
    assert "| Lines lost in `labels` | 0 of 0 | 0 of 0 | 5 of 1,400 |" in format_results(results)
