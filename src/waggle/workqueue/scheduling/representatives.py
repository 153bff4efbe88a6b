"""Which candidate represents a task in the merge queue, as far as the log shows.

The ranking puts that candidate first. It must be the same on all devices, so it is derived from
entries alone, and never from the repository or from the cached snapshot. A conflict is therefore
known only once a rebase has been planned.
"""

from __future__ import annotations

from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates
from waggle.core.votes.ballot import Ballot
from waggle.core.winners.representatives import Representative
from waggle.workqueue.records.branch import read_landing_records


def find_queue_representative(space: LocalSpace, ballot: Ballot) -> Representative | None:
    """Return the candidate of `ballot` that has landed, or else the one that is merged first."""
    view = space.read_snapshot()
    contenders = [item.id for item in ballot.candidates if item.rejected is None]
    records = read_landing_records(view, candidates=contenders).values()
    landings = [record for items in records for record in items if record.step == "landed"]
    if landings:
        return Representative(max(landings).candidate, has_landed=True)
    landable = candidates.list_landable(view, [ballot.task])
    if not any(row.worked for row in landable) and not ballot.rulings:
        return None  # the queue takes only the candidates of workers, and approved ones
    return _find_queued_candidate(space, ballot.task)


def _find_queued_candidate(space: LocalSpace, task: str) -> Representative | None:
    # These are slow to load, and most rankings never get here.
    from waggle.workqueue.integration.loader import load_queue_state
    from waggle.workqueue.integration.merge_order import rank_eligible_candidates
    from waggle.workqueue.scheduling.rivals import hold_disputed_candidates

    queue = load_queue_state(space, tests=(), only=[task])
    for item in queue.candidates.values():
        if item.merged_as is not None and not (item.rejected or item.is_merged_by_invited):
            return Representative(item.id, has_landed=True)
    queue = hold_disputed_candidates(space, queue, on_target=())
    conflicting = {attempt.rebases for attempt in queue.attempts}
    for item in rank_eligible_candidates(queue, include_review=False).get(task, ()):
        if not item.was_blamed and item.id not in conflicting:
            return Representative(item.id, has_landed=False)
    return None
