"""Which two candidates of a task the reviewer compares next, and which it still owes. Pure."""

from __future__ import annotations

from collections.abc import Collection

from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.comparisons import Comparison
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.rivals import get_level, get_side
from waggle.core.votes.rules import index_passing

Pair = tuple[BallotCandidate, BallotCandidate]


def find_pair_to_review(outcome: Outcome, *, is_adviser: bool = False) -> Pair | None:
    """Return the next two candidates to compare. Advice does not replace a reviewer's answer."""
    passing = index_passing(place.candidate for place in outcome.places)
    if outcome.status != "leading" or outcome.places[0].candidate.id not in passing:
        return None
    leader, *rivals = passing.values()
    pairs = [(leader, rival) for rival in rivals]
    if outcome.finding.kind == "disagree":
        first, second = outcome.finding.candidates
        pairs.insert(0, (passing[first], passing[second]))
    answered = {
        (candidate.id, side.rival)
        for candidate in passing.values()
        for side in candidate.comparisons
        if side.pair.reviewer or (is_adviser and side.pair.adviser)
    }
    covered = [leader, *(rival for rival in rivals if (leader.id, rival.id) in answered)]
    for candidate, rival in pairs:
        side = get_side(candidate, rival.id)
        if side is None or (candidate.id, rival.id) in answered:
            continue
        if side.failed or all(get_level(rival, item) != "same change" for item in covered):
            return candidate, rival
    return None


def list_owed_comparisons(outcome: Outcome, among: Collection[str]) -> list[Comparison]:
    """Return the comparisons of two candidates `among` these that wait for the reviewer."""
    pairs = (
        side.pair
        for place in outcome.places
        for side in place.candidate.comparisons
        if place.candidate.id in among and side.rival in among
    )
    return [pair for pair in dict.fromkeys(pairs) if pair.is_review_owed and not pair.reviewer]
