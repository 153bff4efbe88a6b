"""Whole-log benchmarks, run in a child process: rebuilding the view and verifying the log."""

from __future__ import annotations

from collections.abc import Sequence

from bench.speed import child
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, report_progress
from bench.speed.vote_logs import VoteLog

_BASELINE_LABEL = "`json.loads` of the same lines"
_SETTING = (
    "Each repetition is a new process on a log that is fully committed to git. Every signature "
    "and running hash is checked. Memory is the peak resident set beyond that of an open space. "
    "The sizes are measured alternately."
)


def measure(sizes: Sizes, steps: Sequence[VoteLog]) -> tuple[Section, list[Row]]:
    """Return the section, and the plot's rows, one for each number of entries."""
    reports: dict[int, list[dict[str, float]]] = {step.votes: [] for step in steps}
    for turn in range(max(sizes.rebuilds)):
        for step, repetitions in zip(steps, sizes.rebuilds, strict=True):
            if turn < repetitions:
                report_progress(f"rebuilding {step.votes:,} votes, {turn + 1} of {repetitions}")
                reports[step.votes].append(_run_job("rebuild", step))
    rows = [_build_rebuild_row(sizes, step, reports[step.votes]) for step in steps]
    by_votes = dict(zip((step.votes for step in steps), steps, strict=True))
    goal_log, largest = by_votes[sizes.goal_vote_count], steps[-1]
    linear = Row(
        label=f"linear time: per entry with {largest.votes:,}",
        measured=_collect_samples(reports[largest.votes], "seconds").per_item(largest.entries),
        baseline=_collect_samples(reports[goal_log.votes], "seconds").per_item(goal_log.entries),
        baseline_label=f"per entry with {goal_log.votes:,}",
        goals=(Goal(limit=1.5),),
    )
    memory = [
        Row(
            label=f"memory for rebuilding {step.votes:,}",
            measured=_collect_memory_samples(reports[step.votes]),
        )
        for step in steps
    ]
    report_progress(f"verifying {goal_log.votes:,} votes")
    checks = [_run_job("verify", goal_log) for _ in range(sizes.verifies)]
    verified = Row(
        label=f"verifying {goal_log.votes:,} entries (`waggle verify`)",
        measured=_collect_samples(checks, "seconds"),
        baseline=_collect_samples(checks, "floor"),
        baseline_label=_BASELINE_LABEL,
    )
    all_rows = (*rows, linear, *memory, verified)
    title = "Rebuilding and verifying"
    return Section(title=title, setting=_SETTING, rows=all_rows, plot="speed-rebuild.svg"), rows


def _run_job(job: str, step: VoteLog) -> dict[str, float]:
    report = child.run_for_report(job, str(step.directory))
    assert report["entries"] == step.entries, "not every entry was read"
    return report


def _collect_samples(reports: Sequence[dict[str, float]], name: str) -> Samples:
    return Samples(tuple(report[name] for report in reports))


def _collect_memory_samples(reports: Sequence[dict[str, float]]) -> Samples:
    values = tuple((report["peak"] - report["before"]) / 2**20 for report in reports)
    return Samples(values, "MiB")


def _build_rebuild_row(sizes: Sizes, step: VoteLog, reports: Sequence[dict[str, float]]) -> Row:
    goal = (Goal(limit=1.5, of="figure"),) if step.votes == sizes.goal_vote_count else ()
    return Row(
        label=f"rebuilding the view from {step.votes:,} committed votes",
        measured=_collect_samples(reports, "seconds"),
        baseline=_collect_samples(reports, "floor"),
        baseline_label=_BASELINE_LABEL,
        goals=goal,
    )
