"""Which candidate represents a task in the merge queue, as far as the log shows.

The ranking puts that candidate first. It must be the same on all devices, so it is derived from
entries alone, and never from the repository or from the cached snapshot. A conflict is therefore
known only once a rebase has been planned.
"""

from __future__ import annotations

from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.votes import candidates
from waggle.core.votes.ballot import Ballot
from waggle.workqueue.records.branch import read_landing_records
from waggle.workqueue.records.forge import list_pulls


def find_landed_in_ballot(view: ViewSnapshot, ballot: Ballot) -> str | None:
    """Return the candidate of `ballot` that has landed and is not rejected, if there is one."""
    # A rejected change is reverted, so its task is open again.
    standing = {item.id for item in ballot.candidates if item.rejected is None}
    records = read_landing_records(view, candidates=standing).values()
    landings = [record for items in records for record in items if record.step == "landed"]
    if landings:
        return max(landings).candidate
    for pull in list_pulls(view, ballot.task):
        # An invited worker's report of a merge counts once the landing is recorded.
        is_merged = pull.body.state == "merged" and not pull.is_from_invited
        if is_merged and pull.body.candidate in standing:
            return pull.body.candidate
    return None


def find_queue_representative(
    space: LocalSpace, ballot: Ballot, *, include_review: bool = False
) -> str | None:
    """Return the candidate of `ballot` that has landed, or else the one that is merged first.

    With `include_review`, that can be one that waits for an approval.
    """
    view = space.read_snapshot()
    if landed := find_landed_in_ballot(view, ballot):
        return landed
    landable = candidates.list_landable(view, [ballot.task])
    is_queued = any(row.worker_status != candidates.WorkerStatus.NONE for row in landable)
    if not is_queued and not ballot.rulings:
        return None  # the queue takes only the candidates of workers, and approved ones
    return _find_queued_candidate(space, ballot, include_review=include_review)


def _find_queued_candidate(
    space: LocalSpace, ballot: Ballot, *, include_review: bool
) -> str | None:
    # These are slow to load, and most rankings never get here.
    from waggle.workqueue.integration.loader import load_queue_state
    from waggle.workqueue.integration.merge_order import rank_eligible_candidates
    from waggle.workqueue.scheduling.rivals import hold_disputed_candidates

    queue = load_queue_state(space, tests=(), only=[ballot.task])
    queue = hold_disputed_candidates(space, queue, on_target=(), requires_files=False)
    # The queue of one task does not know that an answer which that task needs has changed.
    outdated = {item.id for item in ballot.candidates if item.is_outdated}
    # A rebase is planned only if no candidate can be merged, so it rules out all earlier ones.
    rebased_at = max((attempt.at for attempt in queue.attempts if attempt.rebases), default=0)
    eligible = rank_eligible_candidates(queue, include_review=include_review)
    for item in eligible.get(ballot.task, ()):
        if item.at > rebased_at and not item.was_blamed and item.id not in outdated:
            return item.id
    return None
