"""Finds the effects that have run on a commit with a given change."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.effects import RecordedReport, list_reports
from waggle.core.votes.candidates import get_origin
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.effects.presence import CandidateChange, ChangeFinder


def describe_deployments(space: LocalSpace, candidate: str) -> Iterator[str]:
    """Yield a sentence for each effect that ran, or may have, with the change of `candidate`."""
    origin = get_origin(space.refresh_view(), candidate)
    if origin.base is None or origin.commit is None:
        return
    change = CandidateChange(candidate, origin.base, origin.commit)
    merge_cache = MergeCache(space.repository)
    described: set[str] = set()
    for report, is_done in reversed(list_started_effects(space)):
        start = report.body
        if start.commit is None or start.offer in described:
            continue
        is_certain = is_done
        try:
            finder = ChangeFinder(space.repository, merge_cache, start.commit)
            if finder.find_change(change) != "present":
                continue
        except WaggleError:  # this clone has not fetched that commit
            is_certain = False
        described.add(start.offer)
        verb = "was already" if is_certain else "may already have been"
        yield (
            f"The change {shorten_id(candidate)} {verb} deployed by the effect “{start.offer}” "
            f"(task {shorten_id(start.task)}, commit {start.commit[:12]}). Rejecting the change "
            "does not undo that."
        )


def list_started_effects(space: LocalSpace) -> list[tuple[RecordedReport, bool]]:
    """Return the last start of each task's effect, and whether it is known to have succeeded."""
    db = space.refresh_view()
    devices = space.read_snapshot().deciders
    reports = [report for report in list_reports(db) if report.replica in devices]
    starts = {report.body.task: report for report in reports if report.body.starts}
    done = {report.body.task for report in reports if report.body.state == "done"}
    return [(start, task in done) for task, start in starts.items()]
