"""What a race's pages say first: who won, or why nobody has. This module is pure."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.evidence import has_failed, is_untrusted
from waggle.core.votes.outcome import ON_BRANCH, Outcome

Tone = Literal["good", "warn", "bad", "plain"]
Progress = Literal["running", "stopped", "finished"]


class Headline(Struct, frozen=True):
    """The result of a race in a few words. `Outcome.said` gives the reason."""

    title: str
    tone: Tone
    has_winner: bool = False
    is_order_surprising: bool = False
    """Whether a failed candidate ranks above one that has not failed, which needs its reason."""


_UNFINISHED = {
    "running": Headline("Still running: the ranking can change", "plain"),
    "stopped": Headline("The race was stopped before it finished", "warn"),
}


def fails_other_tests(candidate: BallotCandidate) -> bool:
    """Return whether `candidate` fails a test of another candidate, and so is never green."""
    has_failed_side = any(side.failed for side in candidate.comparisons)
    return has_failed_side or bool(candidate.checks.failed_peer_test)


def build_headline(outcome: Outcome, progress: Progress) -> Headline:
    """Return the headline for `outcome`, which must have a candidate."""
    failures = [has_failed(place.candidate) for place in outcome.places]
    headline = _summarize_outcome(outcome, progress)
    return replace(headline, is_order_surprising=failures != sorted(failures))


def _summarize_outcome(outcome: Outcome, progress: Progress) -> Headline:
    if outcome.status == "contested":
        return Headline("No clear winner: people have made conflicting decisions", "warn")
    if progress != "finished" and outcome.status != "decided":
        return _UNFINISHED[progress]
    if outcome.finding.needs_person:
        return Headline("No winner yet: this needs your decision", "warn")
    if outcome.winner is None:
        return _explain_missing_winner(outcome)
    if outcome.status != "decided" and (doubt := _describe_doubt(outcome, outcome.winner)):
        return Headline(doubt, "warn")
    return _announce_winner(outcome, outcome.winner)


def _explain_missing_winner(outcome: Outcome) -> Headline:
    best = outcome.places[0].candidate
    if outcome.status == "failing" and best.verdict and best.verdict.awaits_review:
        return Headline(f"No winner yet: {best.name}'s change needs review", "warn")
    if len(outcome.places) == 1:
        return Headline(f"{best.name}'s change is not accepted", "bad")
    return Headline("No winner", "bad")


def _describe_doubt(outcome: Outcome, first: BallotCandidate) -> str:
    """Return why `first` has not won although it ranks first, or "" if it has."""
    if first.is_outdated:
        return "No winner: the task was edited after these changes were made"
    # One candidate has no rank.
    lead = f"{first.name} ranks first, but"
    if len(outcome.places) == 1:
        lead = f"{first.name}'s change:"
    if is_untrusted(first):
        return f"{lead} it comes from a device that is not trusted"
    if first.verdict and first.verdict.awaits_review:
        return f"{lead} needs review"
    if not first.checks.passed and not first.checks.failed:
        return f"{lead} no tests have run on it"
    is_accepted = outcome.places[0].by == ON_BRANCH
    if outcome.equals and outcome.finding.kind == "tie" and not is_accepted:
        return f"Tie: {len(outcome.equals)} candidates pass the same tests"
    return ""


def _announce_winner(outcome: Outcome, winner: BallotCandidate) -> Headline:
    # A person can choose a candidate that fails, and that choice must not look like a pass.
    is_verified = winner.verdict is not None and winner.verdict.kind == "verified"
    is_clean = is_verified and not winner.checks.failed and not fails_other_tests(winner)
    title = f"Winner: {winner.name}" if len(outcome.places) > 1 else f"{winner.name}'s change"
    return Headline(title, "good" if is_clean else "plain", has_winner=True)
