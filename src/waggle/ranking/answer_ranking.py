"""Rank the answers to a task, and explain the order. answer_choice.py says which one is chosen."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Literal

from msgspec.structs import replace

from waggle.ranking import outcome
from waggle.ranking.answer_choice import AnswerDecision, drop_voted_down_answers, is_answer
from waggle.ranking.ballot import Ballot, BallotCandidate
from waggle.ranking.findings import RankingFinding
from waggle.ranking.outcome import RULED_OUT, Outcome, Place, Stage
from waggle.ranking.track_records import UNTRUSTED_GROUP

Exclusion = Literal["not an answer", "out of date", "untrusted", "rejected"]
_LEAD_REASONS = {
    "support": "the votes favor it",
    "threshold": "it has the required approvals",
    "agreement": "more agents gave it",
    "confidence": "its author is more confident",
    "lot": "a tie was broken at random",
}


def rank_answers(
    ballot: Ballot,
    stages: Sequence[Stage],
    decision: AnswerDecision,
    *,
    first_approvals: Mapping[str, int],
    forked: bool,
) -> Outcome:
    """Rank the chosen answer of `decision` first, then those that can win, and then the rest."""
    eligible = {answer.id for answer in decision.answers}
    chosen = decision.chosen
    # A vote never chooses an answer that was only voted down, so that one does not lead either.
    viable = {answer.id for answer in drop_voted_down_answers(decision.answers)} or eligible
    if chosen:
        viable |= {answer.id for answer in decision.answers if answer.result == chosen.result}
    # The decision has already said which superseded answers still stand.
    contenders = [replace(item, supersedes=None) for item in ballot.candidates if item.id in viable]
    ranked = outcome.rank_candidates(
        replace(ballot, candidates=tuple(contenders)),
        stages,
        first_approvals=first_approvals,
        forked=forked,
    )
    places = list(ranked.places)
    if chosen and places and places[0].candidate.id != chosen.id:
        places = [place for place in places if place.candidate.id != chosen.id]
        places.insert(0, _build_place(chosen, "chosen", "it was chosen"))
    for item in ballot.candidates:
        if item.id in eligible and item.id not in viable:
            places.append(_build_place(item, "voted down", "it was only voted down"))
    for item in ballot.current:
        if item.id not in eligible:
            places.append(_build_place(item, RULED_OUT, classify_exclusion(item)))
    status = ranked.status
    if status == "decided" and chosen is None:
        status = "leading"
    placed = {place.candidate.id for place in places}
    line = _explain_ranking(ranked.places, decision) if places else ""
    return replace(
        ranked,
        status=status,
        places=tuple(replace(place, rank=rank) for rank, place in enumerate(places, 1)),
        superseded=tuple(item for item in ballot.candidates if item.id not in placed),
        said=line,
        finding=RankingFinding(line=line),
    )


def classify_exclusion(candidate: BallotCandidate) -> Exclusion:
    """Return why `candidate`, which the decision has left out, cannot win."""
    if not is_answer(candidate):
        return "not an answer"
    if candidate.is_outdated:
        return "out of date"
    if candidate.rejected is None and candidate.group.key == UNTRUSTED_GROUP:
        return "untrusted"
    return "rejected"


def _build_place(candidate: BallotCandidate, by: str, reason: str) -> Place:
    return Place(rank=0, candidate=candidate, by=by, explain=lambda: reason)


def _explain_ranking(places: Sequence[Place], decision: AnswerDecision) -> str:
    """Say what `decision` has chosen, and how that relates to the rule's order, `places`."""
    if not places:
        return "None of the answers so far can be chosen"
    first = places[0]
    leader = first.candidate
    if first.by == RULED_OUT:
        return f"No answer leads: {first.reason}"
    chosen = decision.chosen
    reason = _explain_lead(places, decision)
    if chosen is None:
        return f"No answer is chosen yet; the one by {leader.name} leads because {reason}"
    if chosen.result != leader.result:
        return f"{chosen.name}'s answer was chosen, and stands although {leader.name}'s now leads"
    if leader.ruled > 0:
        return f"The operator chose {chosen.name}'s answer"
    return f"{chosen.name}'s answer was chosen; it leads because {reason}"


def _explain_lead(places: Sequence[Place], decision: AnswerDecision) -> str:
    for place, following in pairwise(places):
        if place.candidate.result != following.candidate.result:
            if reason := _LEAD_REASONS.get(place.by.partition("(")[0]):
                return reason
            label = outcome.get_rule_label(place.by)
            return f"it is ahead on {label}" if label else place.reason
    if len(places) < len(decision.answers):
        return "every other answer was voted down"
    return "no different answer competes with it"
