"""Rank the answers to a task, and explain the order. answer_choice.py says which one is chosen."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Literal

from msgspec.structs import replace

from waggle.base.utils.text import format_count, join_sentences
from waggle.core.votes import outcome
from waggle.core.votes.answer_choice import AnswerDecision, is_answer
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.votes.answer_tally import Tally
from waggle.core.votes.ballot import Ballot, BallotCandidate
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.outcome import RULED_OUT, Outcome, Place, Stage, Status
from waggle.core.votes.track_records import UNTRUSTED_GROUP
from waggle.core.votes.wordings import adopt_conclusions

Exclusion = Literal["not an answer", "out of date", "untrusted", "rejected", "malformed"]
_LEAD_REASONS = {
    "support": "The votes favor it.",
    "threshold": "It has the number of approvals that the task requires.",
    "agreement": (
        "More agents gave it than the next answer, if agents of the same model family count for "
        "less."
    ),
    "confidence": "Its author stated a higher confidence.",
    "lot": "It was tied with a different answer, and waggle broke the tie at random.",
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
    tally = decision.tally
    # What failed the check or was voted out is never chosen, so it does not lead either.
    conclusions = tally.viable or tally.conclusions
    viable = {answer.id for conclusion in conclusions for answer in conclusion.answers}
    if chosen := decision.chosen:
        for conclusion in tally.conclusions:
            agreeing = {answer.id for answer in conclusion.answers}
            if chosen.id in agreeing:
                viable |= agreeing
    # The decision has already said which superseded answers still stand.
    contenders = [replace(item, supersedes=None) for item in ballot.candidates if item.id in viable]
    ranked = outcome.rank_candidates(
        replace(ballot, candidates=tuple(adopt_conclusions(contenders))),
        stages,
        first_approvals=first_approvals,
        forked=forked,
    )
    is_counted = ranked.rule == format_lead_rule(decision.terms.lead)
    places = list(ranked.places)
    if is_counted:
        places = _place_by_count(places, tally)
    if chosen and places and places[0].candidate.id != chosen.id:
        places = [place for place in places if place.candidate.id != chosen.id]
        places.insert(0, _build_place(ballot.get_candidate(chosen.id), "chosen", "it was chosen"))
    places += _place_the_rest(ballot, decision, eligible - viable)
    if not places:
        line = ""
    elif is_counted:
        line = _explain_count(decision)
    else:
        has_excluded = any(item.id not in eligible for item in ballot.current)
        line = _explain_ranking(ranked.places, decision, has_excluded=has_excluded)
    placed = {place.candidate.id for place in places}
    return replace(
        ranked,
        status=_correct_status(ranked.status, decision),
        places=tuple(replace(place, rank=rank) for rank, place in enumerate(places, 1)),
        superseded=tuple(item for item in ballot.candidates if item.id not in placed),
        said=line,
        finding=RankingFinding(line=line),
    )


def format_lead_rule(lead: int) -> str:
    """Return the rule that stands for counting until an answer has `lead`."""
    return f"ahead({lead})"


def _correct_status(status: Status, decision: AnswerDecision) -> Status:
    if decision.chosen:
        if status == "failing":
            return "leading"
        return status
    if decision.tally.conclusions and not decision.tally.standing:
        return "failing"
    if status == "decided":
        return "leading"
    return status


def _place_by_count(places: Sequence[Place], tally: Tally) -> list[Place]:
    """Return `places` in the order of `tally`, followed by those that it does not count."""
    unplaced = {place.candidate.id: place for place in places}
    counted = []
    for conclusion in tally.conclusions:
        reason = f"this answer has {format_count(conclusion.samples, 'vote')}"
        agreeing = [unplaced.pop(item.id) for item in conclusion.answers if item.id in unplaced]
        counted += [_build_place(place.candidate, "count", reason) for place in agreeing]
    return [*counted, *unplaced.values()]


def _place_the_rest(ballot: Ballot, decision: AnswerDecision, out: set[str]) -> list[Place]:
    """Return the places of the answers that are `out`, and then of those that cannot win."""
    places = []
    for conclusion in decision.tally.conclusions:
        if conclusion.has_passed is False:
            by = "failed check"
            reason = "it failed the check"
        else:
            by = "voted down"
            reason = "it was voted down"
        ids = [answer.id for answer in conclusion.answers if answer.id in out]
        places += [_build_place(ballot.get_candidate(item), by, reason) for item in ids]
    eligible = {answer.id for answer in decision.answers}
    excluded = [item for item in ballot.current if item.id not in eligible]
    places += [
        _build_place(item, RULED_OUT, classify_exclusion(item, decision)) for item in excluded
    ]
    return places


def classify_exclusion(candidate: BallotCandidate, decision: AnswerDecision) -> Exclusion:
    """Return why `candidate`, which `decision` has left out, cannot win."""
    if candidate.id in decision.malformed:
        return "malformed"
    if not is_answer(candidate):
        return "not an answer"
    if candidate.is_outdated:
        return "out of date"
    if candidate.rejected is None and candidate.group.key == UNTRUSTED_GROUP:
        return "untrusted"
    return "rejected"


def _explain_count(decision: AnswerDecision) -> str:
    """Say what `decision` has chosen by counting, or how the count stands."""
    if decision.chosen and decision.approved_ms:
        return f"A person chose {decision.chosen.name}'s answer."
    if decision.chosen:
        return describe_choice(decision.chosen, decision.reason)
    if decision.hold:
        return "No answer is chosen."
    proposal = decision.propose()
    if proposal.action is QuestionAction.CHOOSE:
        leader = proposal.conclusions[0].first
        return (
            f"{leader.name}'s answer has won: {proposal.grounds}. waggle has not recorded it as "
            "chosen yet."
        )
    return join_sentences("No answer is chosen yet.", proposal.reason)


def describe_choice(chosen: BallotCandidate, grounds: str) -> str:
    """Say that the count has `chosen` an answer, on the `grounds` that it has recorded, if any."""
    if not grounds:
        return f"{chosen.name}'s answer was chosen."
    return f"{chosen.name}'s answer was chosen: {grounds}."


def _build_place(candidate: BallotCandidate, by: str, reason: str) -> Place:
    return Place(rank=0, candidate=candidate, by=by, explain=lambda: reason)


def _explain_ranking(
    places: Sequence[Place], decision: AnswerDecision, *, has_excluded: bool
) -> str:
    """Say what `decision` has chosen, and how that relates to the rule's order, `places`."""
    if not places:
        return (
            "No answer is chosen, because none of the answers so far can win. The state beside "
            "each answer says why."
        )
    first = places[0]
    leader = first.candidate
    if first.by == RULED_OUT:
        return join_sentences("No answer is ahead.", first.reason)
    chosen = decision.chosen
    reason = _explain_lead(places, decision, has_excluded=has_excluded)
    if chosen is None:
        return join_sentences(
            f"No answer is chosen yet, but {leader.name}'s answer is ahead.", reason
        )
    if all(place.candidate.id != chosen.id for place in places if _agree(place, first)):
        return (
            f"{chosen.name}'s answer was chosen. {leader.name}'s answer ranks higher, but the "
            "ranking and later votes do not change a choice."
        )
    if leader.is_chosen_by_operator:
        return f"A person chose {chosen.name}'s answer."
    return join_sentences(f"{chosen.name}'s answer was chosen.", reason)


def _agree(place: Place, other: Place) -> bool:
    return place.candidate.result == other.candidate.result


def _explain_lead(places: Sequence[Place], decision: AnswerDecision, *, has_excluded: bool) -> str:
    for place, following in pairwise(places):
        if not _agree(place, following):
            if reason := _LEAD_REASONS.get(place.by.partition("(")[0]):
                return reason
            if label := outcome.get_rule_label(place.by):
                return f"It ranks above the next answer on {label}."
            return f"It ranks first: {place.reason}"
    if len(places) < len(decision.answers):
        return "Every other answer was voted down."
    if has_excluded:
        return "No agent gave a different answer, apart from any that are ruled out."
    return "No agent gave a different answer."
