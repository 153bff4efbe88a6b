"""Which two candidates of a task the reviewer compares next, and which it still owes. Pure."""

from __future__ import annotations

from collections.abc import Collection

from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.comparisons import Comparison
from waggle.core.votes.evidence import index_passing
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.rivals import get_level, get_side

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
    answered = set()
    for candidate in passing.values():
        for compared in candidate.comparisons:
            if compared.pair.reviewer or (is_adviser and compared.pair.adviser):
                answered.add((candidate.id, compared.rival))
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
    pairs = []
    for place in outcome.places:
        if place.candidate.id in among:
            pairs += [side.pair for side in place.candidate.comparisons if side.rival in among]
    return [pair for pair in dict.fromkeys(pairs) if pair.is_review_owed and not pair.reviewer]
