"""The one list of doubts about a change, which every landing obeys and every view shows."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.core.votes.doubts import Doubt
from waggle.workqueue.integration.model import QueuedCandidate, QueueState


def list_change_doubts(
    queue: QueueState, candidate: QueuedCandidate, kept_both: tuple[str, ...] = ()
) -> tuple[Doubt, ...]:
    """Return the doubts about `candidate` that nobody has settled.

    `kept_both` are the files in which merging it kept two insertions at the same place.
    """
    doubts = list(candidate.verdict.doubts if candidate.verdict else ())
    if queue.missing_ci_steps:
        doubts.append(queue.missing_ci_steps)
    if candidate.approved:
        doubts = [doubt for doubt in doubts if not doubt.is_settled_by_approval]
    del kept_both
    return tuple(doubts)


def map_branch_doubts(
    queue: QueueState, kept_both: Mapping[str, tuple[str, ...]]
) -> dict[str, tuple[Doubt, ...]]:
    """Return the doubts about each candidate in a branch's `kept_both` that has any."""
    return {
        candidate: doubts
        for candidate, paths in kept_both.items()
        if (doubts := list_change_doubts(queue, queue.candidates[candidate], paths))
    }
