"""What comparisons say about one candidate. Only those with a passing rival count.

`passing` always maps ids to the candidates that are still in the running; see evidence.py.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from waggle.base.utils.text import format_truncated_list
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.comparisons import AgreementLevel, ComparisonSide
from waggle.core.votes.track_records import UNTRUSTED_GROUP

IDENTICAL_PERCENT = 100
RIVALS_SHOWN = 3
Passing = Mapping[str, BallotCandidate]


def get_side(candidate: BallotCandidate, rival: str) -> ComparisonSide | None:
    """Return the side of `candidate` in its comparison with the candidate whose id is `rival`."""
    return next((side for side in candidate.comparisons if side.rival == rival), None)


def get_level(candidate: BallotCandidate, rival: BallotCandidate) -> AgreementLevel | None:
    """Return how close two candidates are, or None if that is not known."""
    if candidate.result == rival.result:
        return "same change"
    side = get_side(candidate, rival.id)
    return side.pair.level if side else None


def list_failed_sides(candidate: BallotCandidate, passing: Passing) -> list[ComparisonSide]:
    """Return the comparisons in which `candidate` fails a test of a passing rival."""
    return [side for side in candidate.comparisons if side.failed and side.rival in passing]


def get_rival_tests_sort_key(candidate: BallotCandidate, passing: Passing) -> tuple[int, int]:
    """Return a key that prefers fewer one-sided failures, and then fewer disagreements."""
    pairs = [side.pair for side in list_failed_sides(candidate, passing)]
    mutual = sum(pair.has_contradicting_tests for pair in pairs)
    return mutual - len(pairs), -mutual


def describe_rival_tests(candidate: BallotCandidate, passing: Passing) -> str:
    """Describe whose tests `candidate` fails."""
    names = [passing[side.rival].name for side in list_failed_sides(candidate, passing)]
    if not names:
        return "fails no other candidate's test"
    return f"fails a test of {format_truncated_list(names, RIVALS_SHOWN)}"


def count_lost_reviews(
    candidate: BallotCandidate, passing: Passing, *, by_adviser: bool = False
) -> int:
    """Count the passing rivals that a reviewer, or else an adviser, preferred to `candidate`."""
    return sum(
        side.pair.favored == side.rival and side.rival in passing
        for side in candidate.comparisons
        if bool(side.pair.adviser) == by_adviser
    )


def sum_similarities(contenders: Iterable[BallotCandidate], passing: Passing) -> dict[str, int]:
    """Return each contender's total similarity to the other model families, by id.

    A family counts once, with its nearest candidate, because its members share their mistakes.
    Untrusted devices do not count, because they could copy the candidate that they want to win.
    """
    passing = {key: item for key, item in passing.items() if item.family != UNTRUSTED_GROUP}
    families_by_digest: dict[str, dict[str, int]] = {}
    for rival in passing.values():
        families_by_digest.setdefault(rival.result, {})[rival.family] = IDENTICAL_PERCENT
    sums = {}
    for candidate in contenders:
        nearest = dict(families_by_digest.get(candidate.result, {}))
        for side in candidate.comparisons:
            if side.rival in passing:
                family = passing[side.rival].family
                nearest[family] = max(nearest.get(family, 0), side.pair.similarity)
        sums[candidate.id] = sum(nearest.values()) - nearest.get(candidate.family, 0)
    return sums


def is_independent(candidate: BallotCandidate, rival: BallotCandidate) -> bool:
    """Return whether `rival` is by another model family, on a trusted device."""
    return rival.family not in {candidate.family, UNTRUSTED_GROUP}
