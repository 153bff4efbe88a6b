"""What it means for the merge queue that a task has several candidates.

None of them lands before they are compared, or while their finding needs a person. Once that is
settled, one that fails another's tests does not stand in for the winner. All of this is derived
from the log, so a decision takes effect without a worker.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import partial

from msgspec.structs import replace

from waggle.base.utils.grouping import group_by
from waggle.core.log.space import LocalSpace
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.review_order import list_owed_comparisons
from waggle.core.winners import leaderboard
from waggle.testrunner.comparison.contenders import list_uncompared_pairs
from waggle.workqueue.integration.model import (
    UNCOMPARED_REASON,
    Attempt,
    QueuedCandidate,
    QueueState,
)

_DISPUTED_REASON = "This candidate fails the tests of another candidate for the same task."


def group_rivals_by_task(queue_state: QueueState) -> dict[str, list[QueuedCandidate]]:
    """Return the candidates of each task's attempts that are not rejected, replaced or outdated.

    A revision by `waggle remark` is no rival: it replaces its original only if it is approved.
    """
    candidates = queue_state.candidates
    produced = {attempt.candidate for attempt in queue_state.attempts}
    rebased = {attempt.rebases for attempt in queue_state.attempts if attempt.outcome == "done"}
    produced -= rebased
    rivals: dict[str, list[QueuedCandidate]] = {}
    for item in candidates.values():
        is_standing = item.id in produced and not (item.rejected or item.is_superseded)
        if (item.approved or is_standing) and not item.is_outdated:
            rivals.setdefault(item.task, []).append(item)
    return rivals


def list_passing_ids(rivals: Sequence[QueuedCandidate]) -> tuple[str, ...]:
    """Return the ids of those `rivals` that are accepted, or will be once their race is decided."""
    return tuple(item.id for item in rivals if item.accepted or item.awaits_choice)


def is_lead_substantial(ranked: Outcome) -> bool:
    """Return whether a test, a settled disagreement or a named defect speaks for the leader."""
    finding = ranked.finding
    if finding.needs_person or ranked.winner is None:
        return False
    pairs = (side.pair for side in ranked.winner.comparisons)
    has_faulty_rival = any(pair.defect and pair.preferred == ranked.winner.id for pair in pairs)
    return has_faulty_rival or finding.kind in {"better", "disagree"}


def hold_disputed_candidates(
    space: LocalSpace,
    queue_state: QueueState,
    on_target: Collection[str],
    *,
    requires_files: bool = True,
) -> QueueState:
    """Return `queue_state` with the findings of the tasks that have no candidate `on_target`.

    With `requires_files`, no task waits for a comparison that this clone lacks the commits for.
    """
    is_uncompared = partial(_has_uncompared_pair, space, requires_files=requires_files)
    landed, candidates = frozenset(on_target), dict(queue_state.candidates)
    findings, uncompared, held = {}, {}, {}
    rebases = group_by(
        (item for item in queue_state.attempts if item.rebases and item.outcome == "done"),
        lambda attempt: attempt.task,
    )
    for task, rivals in group_rivals_by_task(queue_state).items():
        queued, ids = queue_state.tasks.get(task), {item.id for item in rivals}
        if queued is None or queued.dropped or queued.is_withheld or not landed.isdisjoint(ids):
            continue
        is_race_open = _is_race_open(queue_state, rivals)
        if len(ids) < 2 and not is_race_open:
            continue
        losers = _find_losers_before_rebase(
            space, queue_state, ids, rebases.get(task, ()), is_uncompared
        )
        if losers is not None:
            candidates |= losers
            continue
        ranked = leaderboard.rank_among(space, task, ids, with_track_records=False)
        passing, is_decided = list_passing_ids(rivals), any(item.approved for item in rivals)
        if not is_decided and (
            is_race_open or is_uncompared(ranked, passing) or list_owed_comparisons(ranked, passing)
        ):
            uncompared[task], held[task] = passing, UNCOMPARED_REASON
        elif not is_decided and ranked.finding.needs_person:
            findings[task], held[task] = ranked.finding, ranked.finding.line
        else:
            candidates |= _set_losers_aside(queue_state, ranked, passing)
    candidates |= {
        item.id: replace(item, review=held[item.task])
        for item in candidates.values()
        if item.task in held and item.id not in landed
    }
    return replace(queue_state, candidates=candidates, findings=findings, uncompared=uncompared)


def _is_race_open(queue_state: QueueState, rivals: Sequence[QueuedCandidate]) -> bool:
    """Return whether the race of `rivals` needs no further attempt, but has no winner yet."""
    waiting = [item for item in rivals if item.awaits_choice]
    if len(waiting) == 1 and waiting[0].is_review_owed:  # its worker stopped during the review
        attempts = (item for item in queue_state.attempts if item.task == waiting[0].task)
        return not any(attempt.is_interrupted for attempt in attempts)
    return len(waiting) > 1


def _find_losers_before_rebase(
    space: LocalSpace,
    queue_state: QueueState,
    ids: set[str],
    rebases: Sequence[Attempt],
    is_uncompared: Callable[[Outcome, Collection[str]], bool],
) -> dict[str, QueuedCandidate] | None:
    """Return the losers of the comparison whose result a rebased candidate inherits.

    Return None if the rivals `ids` must be compared as they are: there was no rebase, or the
    original had not settled the matter.
    """
    results = {attempt.candidate for attempt in rebases}
    if len(ids & results) != 1:
        return None
    originals = {attempt.rebases or "" for attempt in rebases} - results
    before = (ids - results) | originals
    passing = list_passing_ids(
        [queue_state.candidates[item] for item in before & queue_state.candidates.keys()]
    )
    ranked = leaderboard.rank_among(space, rebases[0].task, before, with_track_records=False)
    if ranked.finding.needs_person or is_uncompared(ranked, passing):
        return None
    losers = _set_losers_aside(queue_state, ranked, passing)
    standing = {place.candidate.id for place in ranked.places} - losers.keys()
    return losers if originals <= standing else None


def _has_uncompared_pair(
    space: LocalSpace, ranked: Outcome, passing: Collection[str], *, requires_files: bool
) -> bool:
    """Return whether two of `passing` that are not identical have yet to be compared."""
    digests = {place.candidate.id: place.candidate.result for place in ranked.places}
    pairs = list_uncompared_pairs(space, ranked.task, passing, requires_files=requires_files)
    return any(digests[first.id] != digests[second.id] for first, second in pairs)


def _set_losers_aside(
    queue_state: QueueState, ranked: Outcome, passing: Collection[str]
) -> dict[str, QueuedCandidate]:
    """Return the candidates that fail a rival's tests, as the queue treats them."""
    changed = {}
    for place in ranked.places:
        queued = queue_state.candidates[place.candidate.id]
        if not any(side.failed and side.rival in passing for side in place.candidate.comparisons):
            continue
        if queued.approved:  # like any reviewed candidate, it must not evict accepted work
            changed[queued.id] = replace(queued, review=queued.review or _DISPUTED_REASON)
        elif place.rank > 1:
            changed[queued.id] = replace(queued, accepted=False)
    return changed
