"""The one list of doubts about a change, which every landing obeys and every view shows."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.core.votes.doubts import Doubt, make_doubt
from waggle.isolation.merge.kept_insertions import KeptBoth
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.records.branch import ReviewedMerge


def list_change_doubts(
    queue: QueueState, candidate: QueuedCandidate, merge: KeptBoth | None = None
) -> tuple[Doubt, ...]:
    """Return the doubts about `candidate` that nobody has settled.

    `merge` is where merging it has kept two insertions at the same place.
    """
    doubts = list(candidate.verdict.doubts if candidate.verdict else ())
    if queue.missing_ci_steps:
        doubts.append(queue.missing_ci_steps)
    if candidate.approved:
        doubts = [doubt for doubt in doubts if not doubt.is_settled_by_approval]
    # An approval does not settle these, because the other change's lines are not in its diff.
    if merge and merge.paths:
        if objection := candidate.merge_objection:
            doubts.append(make_doubt("reviewer_rejected", [objection.reviewer]))
        elif candidate.lacks_merge_review(merge):
            doubts.append(make_doubt("unreviewed_merge", merge.paths))
    if objection := _find_unanswered_objection(queue, candidate):
        doubts.append(make_doubt("reviewer_rejected", [objection.reviewer]))
    return tuple(dict.fromkeys(doubts))


def _find_unanswered_objection(
    queue: QueueState, candidate: QueuedCandidate
) -> ReviewedMerge | None:
    """Return the objection to a merge whose rebase `candidate` has the same lines, unreviewed."""
    rebased = queue.candidates.get(candidate.repeats or "")
    if rebased is None or candidate.approved:
        return None
    if candidate.verdict and candidate.verdict.approved_by:  # that reviewer got the objection
        return None
    return rebased.merge_objection


def map_branch_doubts(
    queue: QueueState, merges: Mapping[str, KeptBoth]
) -> dict[str, tuple[Doubt, ...]]:
    """Return the doubts about each candidate in a branch's `merges` that has any."""
    return {
        candidate: doubts
        for candidate, merge in merges.items()
        if (doubts := list_change_doubts(queue, queue.candidates[candidate], merge))
    }
