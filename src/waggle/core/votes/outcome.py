"""Compose ranking rules into an order, a status and an explanation for every rank.

Irreversible actions must not rely on these statuses: they need a final decision, which only the
strongly consistent ledger can give.

   open       there is no candidate, or all are rejected
   leading    the best candidate given the local entries; more entries may change it
   failing    every candidate fails the task's tests; none leads, and the first is the best of them
   decided    a monotone condition holds for the first votes of the task's electorate, or an
              operator ruled; more entries cannot undo it
   contested  decided, but so is another candidate, or operators disagree, or a log was forked

Only monotone conditions can be decided without coordination (Hellerstein and Alvaro, "Keeping
CALM", CACM 2020). Reaching a threshold of first approvals is monotone. Being ahead, having the most
weight or being the earliest is not, so those rules can lead but never decide.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache, partial
from hashlib import blake2b
from itertools import pairwise
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model, make_alias_property
from waggle.base.utils.text import end_sentence, join_sentences
from waggle.core.votes.ballot import UNTESTED, Ballot, BallotCandidate
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.evidence import (
    describe_test_result,
    format_test_summary,
    get_test_result_sort_key,
    has_failed,
    index_passing,
    is_untrusted,
)
from waggle.core.votes.findings import RankingFinding, compute_finding
from waggle.core.votes.rivals import get_rival_tests_sort_key
from waggle.core.votes.rules import ADVICE_RULE, ALIASES, DEFAULT_RULE, RULES, Rule, Scores
from waggle.core.votes.stored_reasons import explain_verdict
from waggle.core.votes.verdicts import format_verdict_label

Status = Literal["open", "leading", "failing", "decided", "contested"]
RULED_OUT = "ruled out"
REJECTED = "rejected"
NEXT_REJECTED = "left"
ON_BRANCH = "branch"
LISTED_NAMES_MAX = 6
_IN_MERGE_QUEUE = "the merge queue has already picked it, and other changes may build on it"
_ON_BRANCH_REASON = f"ranks first because {_IN_MERGE_QUEUE}"
_DECIDED_REASON = "the voters that the task names have approved it"
_TRUST_REASON = "the next candidate is from a device that this device does not trust"
_STAGE = re.compile(r"([a-z_]+)(?:\(([0-9]{1,6})\))?")


class Stage(Struct, frozen=True):
    """One stage of a rule expression: a rule and its numeric argument."""

    rule: Rule
    number: int

    def __str__(self) -> str:
        if self.rule.takes:
            return f"{self.rule.name}({self.number})"
        return self.rule.name


class Place(Struct, frozen=True, kw_only=True):
    """A candidate's rank, and the reason that it ranks above the next candidate."""

    rank: int
    candidate: BallotCandidate
    by: str
    """The stage that separates it from the next candidate, or `ruling`, `ruled out`, `only`,
    `last`, `lot` (a complete tie), `rejected` or `left` (the next candidate is rejected).
    """
    explain: Callable[[], str]
    """Computes `reason` lazily: few ranks are shown, and formatting costs more than sorting."""

    @property
    def reason(self) -> str:
        """Why it ranks above the next candidate, or "" if there is none or nothing to show."""
        return self.explain()

    tell = make_alias_property("explain")
    why = make_alias_property("reason")


class Outcome(Model, frozen=True, kw_only=True):
    """The ranking of a task's candidates under a rule, with its status and explanation."""

    task: str
    rule: str
    status: Status
    places: tuple[Place, ...]
    said: str = ""
    """The line of `finding`."""
    superseded: tuple[BallotCandidate, ...] = ()
    finding: RankingFinding = RankingFinding()

    @property
    def equals(self) -> tuple[BallotCandidate, ...]:
        """The distinct candidates that pass the task's and each other's tests as the first does."""
        if not self.places or self.status != "leading":
            return ()
        first = self.places[0].candidate
        if not first.checks.passed:
            return ()
        passing = index_passing(place.candidate for place in self.places)
        keys = {
            item.id: (get_test_result_sort_key(item), get_rival_tests_sort_key(item, passing))
            for item in passing.values()
        }
        tied = (item for item in passing.values() if keys[item.id] == keys.get(first.id))
        by_digest: dict[str, BallotCandidate] = {}
        for item in tied:
            by_digest.setdefault(item.result, item)
        if len(by_digest) < 2:
            return ()
        return tuple(by_digest.values())

    @property
    def winner(self) -> BallotCandidate | None:
        """The first candidate, or None if there is none, all fail, or it is ruled out."""
        if not self.places or self.places[0].by == RULED_OUT or self.status == "failing":
            return None
        return self.places[0].candidate


@lru_cache(maxsize=256)
def parse_rule_expression(expression: str) -> tuple[Stage, ...]:
    """Parse an expression such as `checks > threshold(2) > size`, or raise `invalid`."""
    return tuple(_parse_stage(part.strip()) for part in expression.split(">"))


def _parse_stage(text: str) -> Stage:
    if match := _STAGE.fullmatch(text):
        name, number = match.groups()
        rule = RULES.get(ALIASES.get(name, name))
        if rule is not None and bool(rule.takes) == bool(number):
            return Stage(rule, int(number or 0))
    available = ", ".join(map(_format_rule_usage, RULES.values()))
    raise WaggleError(
        "invalid",
        f"{text!r} is not a ranking rule",
        f"Use one or more of these rules: {available}. Separate them with '>', so that each "
        f"breaks the ties of the one before. The default is '{DEFAULT_RULE}'.",
    )


def _format_rule_usage(rule: Rule) -> str:
    if rule.takes:
        return f"{rule.name}({rule.takes})"
    return rule.name


def rank_candidates(
    ballot: Ballot,
    stages: Sequence[Stage],
    *,
    first_approvals: Mapping[str, int] | None = None,
    forked: bool = False,
    on_branch: str | None = None,
) -> Outcome:
    """Rank the candidates of a ballot.

    `first_approvals` holds the first votes of the electorate, if the task names one. `forked` means
    that the log of one of the task's authors or voters has two histories. `on_branch` is the
    candidate that other changes are based on; only an operator can rank another above it.
    """
    operator_choice = ballot.rulings[0].candidate if ballot.rulings else None
    decided = find_decided_candidates(ballot, stages, first_approvals or {})
    # Superseding a decided candidate does not undo the decision.
    contender_ids = {candidate.id for candidate in ballot.current} | decided
    contenders = [candidate for candidate in ballot.candidates if candidate.id in contender_ids]
    scores = [stage.rule.score(contenders, stage.number, ballot.track_records) for stage in stages]

    def sort_key(candidate: BallotCandidate) -> tuple[object, ...]:
        # Order: the operator's choice, identical candidates, those newer than the ruling, the rest.
        not_rejected = candidate.rejected is None
        settled = (
            not_rejected,
            candidate.id == operator_choice,
            not candidate.objection,
            candidate.ruling_effect,
            candidate.id in decided,
            candidate.id == on_branch,
        )
        return (*settled, *[score.keys[candidate.id] for score in scores])

    ordered = sorted(contenders, key=partial(_random_tie_break_key, ballot.task))
    ordered.sort(key=sort_key, reverse=True)
    pairs = [ordered[rank : rank + 2] for rank in range(len(ordered))]
    places = [
        _build_ranked_candidate(stages, scores, decided, rank, pair)
        for rank, pair in enumerate(pairs, 1)
    ]
    if len(places) > 1 and ordered[0].id == on_branch and places[0].by != "ruling":
        places[0] = replace(places[0], by=ON_BRANCH, explain=lambda: _ON_BRANCH_REASON)
    by_person = _get_operator_chosen_winner(ballot, ordered[0]) if places else None
    if by_person:
        places[0] = by_person
    status = _compute_status(ballot, contenders, decided, forked=forked)
    outcome = Outcome(
        task=ballot.task,
        rule=" > ".join(map(str, stages)),
        status=status,
        places=tuple(places),
        superseded=tuple(
            candidate for candidate in ballot.candidates if candidate.id not in contender_ids
        ),
    )
    if not places:
        return outcome
    if by_person:
        said = by_person.reason
    else:
        vote_scores = _find_vote_scores(ballot, stages, scores, contenders)
        said = end_sentence(_explain_first_rank(contenders, status, places, vote_scores))
    outcome = replace(outcome, said=said)
    tied = outcome.equals
    if tied and places[0].by in _RUNNER_UP_REASONS:
        lead = _build_ranked_candidate(stages, scores, decided, 1, tied[:2])
        if reason := _TIE_BREAK_REASONS.get(_name_deciding_rule(lead.by, *tied[:2])):
            outcome = replace(outcome, said=_describe_tie(tied, reason))
    return _add_finding(outcome)


def _find_vote_scores(
    ballot: Ballot,
    stages: Sequence[Stage],
    scores: Sequence[Scores],
    contenders: Sequence[BallotCandidate],
) -> Scores:
    """Return the `scores` of the stage that counts votes, or else those of the rule `support`."""
    rules = [stage.rule.name for stage in stages]
    if "voices" in rules:
        return scores[rules.index("voices")]
    return RULES["support"].score(contenders, 0, ballot.track_records)


def rank_with_advice(
    rank: Callable[[Sequence[Stage]], Outcome], stages: Sequence[Stage]
) -> Outcome:
    """Return `rank(stages)`, reordered by an adviser's preferences unless they would decide.

    Advice applies after votes and trust, or last if `stages` has neither. It never ends the need
    for a person, and never replaces the winner with a candidate that has other test results.
    """
    plain = rank(stages)
    earlier = [n for n, stage in enumerate(stages, 1) if stage.rule.name in {"support", "trust"}]
    position = max(earlier, default=len(stages))
    advised = rank((*stages[:position], Stage(ADVICE_RULE, 0), *stages[position:]))
    settles = plain.finding.needs_person and not advised.finding.needs_person
    if settles or _get_leading_test_result(plain) != _get_leading_test_result(advised):
        return plain
    return replace(advised, rule=plain.rule)


def _get_leading_test_result(outcome: Outcome) -> tuple[int, ...]:
    first = outcome.places[0].candidate
    return *get_test_result_sort_key(first), bool(first.verdict and first.verdict.is_untested)


def _add_finding(outcome: Outcome) -> Outcome:
    """Return `outcome` with its finding, whose line replaces the explanation of the first rank."""
    ranked = [place.candidate for place in outcome.places]
    first = outcome.places[0]
    is_decided = outcome.status in {"decided", "contested"}
    finding = compute_finding(ranked, outcome.said, is_decided=is_decided)
    if outcome.status == "leading" and first.candidate.checks.lacks_cheat_check:
        caveat = (
            f"{first.candidate.name} ranks first, but unlike the other candidates, its change was "
            "not checked for code that cheats the tests. Read it before you take it."
        )
        finding = replace(finding, line=join_sentences(finding.line, caveat))
    return replace(outcome, said=finding.line, finding=finding)


def get_rule_label(by: str) -> str | None:
    """Return the plain name of the rule that `Place.by` names, or None if it names no rule."""
    rule = RULES.get(by.partition("(")[0])
    if rule is None:
        return None
    return rule.label or rule.name


def _name_deciding_rule(by: str, candidate: BallotCandidate, other: BallotCandidate) -> str:
    """Return `by`, or the half of `unflagged` that ranks `candidate` above `other`."""
    if by != "unflagged":
        return by
    if len(candidate.flags) == len(other.flags):
        return "verified"
    return "warnings"


_TIE_BREAK_REASONS = {
    "support": "{} ranks first because the votes of others favor it.",
    "advice": "{} ranks first on a reviewer's advice.",
    "voices": "{} ranks first because the agents that wrote it or voted for it carry more weight.",
    "trust": "{} ranks first because it is from a trusted device.",
    "warnings": "{} ranks first because it has fewer warnings.",
    "similarity": "{} ranks first because its change is closer to those of other agents.",
    "agreement": "{} ranks first because other agents agree with it more.",
    "verified": "{} ranks first because a test proves that its change works.",
    "record": "{} ranks first because of how often each author was right on earlier tasks.",
    "untrusted": "{} ranks first only because devices that are not trusted here favor it.",
    "lot": "{} was picked at random to break the tie.",
}


def _describe_tie(tied: Sequence[BallotCandidate], reason: str) -> str:
    """Describe a tie in the tests, and then which candidate ranks first and why."""
    names = [candidate.name for candidate in tied]
    listed = ", ".join(names[:LISTED_NAMES_MAX])
    if len(names) > LISTED_NAMES_MAX:
        listed += " ..."
    prefix = f"The existing tests cannot tell these {len(names)} candidates apart"
    return join_sentences(f"{prefix}: {listed}", reason.format(names[0]))


def _random_tie_break_key(task: str, candidate: BallotCandidate) -> tuple[bytes, str]:
    """Return a pseudo-random sort key derived from the task and the author's name.

    The candidate's id is not hashed, because an author could republish until it gets a low one.
    """
    return blake2b(f"{task} {candidate.author}".encode(), digest_size=8).digest(), candidate.id


def find_decided_candidates(
    ballot: Ballot, stages: Sequence[Stage], first_approvals: Mapping[str, int]
) -> frozenset[str]:
    """Return the candidates that meet the rule's monotone condition, which nothing can undo."""
    if not stages[0].rule.monotone:
        return frozenset()
    needed = max(stages[0].number, 1)
    return frozenset(
        candidate.id
        for candidate in ballot.candidates
        if first_approvals.get(candidate.id, 0) >= needed and not candidate.is_denied
    )


def _get_operator_chosen_winner(ballot: Ballot, candidate: BallotCandidate) -> Place | None:
    """Return the first rank as set by an operator, or None if the rules determine it."""
    if candidate.is_denied:
        decision = candidate.objection or f"A person rejected {candidate.name}'s candidate."
        return _place_by_decision(candidate, RULED_OUT, decision, candidate.rejected or "")
    if not ballot.rulings:
        return None
    ruling = ballot.rulings[0]
    if ruling.candidate == candidate.id:
        decision = f"A person chose {candidate.name}'s candidate."
        return _place_by_decision(candidate, "ruling", decision, ruling.reason)
    if ruling.candidate is not None:
        decision = (
            f"A person chose candidate {ruling.candidate[:12]}, which is not on this device, so "
            "none of the candidates here can win."
        )
        return _place_by_decision(candidate, RULED_OUT, decision, ruling.reason)
    if candidate.ruling_effect == RulingEffect.RULED_OUT:
        decision = "A person decided that no candidate so far is good enough."
        return _place_by_decision(candidate, RULED_OUT, decision, ruling.reason)
    return None


def _place_by_decision(candidate: BallotCandidate, by: str, decision: str, reason: str) -> Place:
    """Return the first place, explained by a person's `decision` and their `reason`, if any."""
    explanation = decision
    if reason:
        explanation = join_sentences(decision, f"Their reason: {reason}")
    return Place(rank=1, candidate=candidate, by=by, explain=lambda: explanation)


def _build_ranked_candidate(
    stages: Sequence[Stage],
    scores: Sequence[Scores],
    decided: frozenset[str],
    rank: int,
    pair: Sequence[BallotCandidate],
) -> Place:
    candidate = pair[0]
    if candidate.is_denied:
        rejection = f"a person rejected it: {candidate.rejected or 'no reason given'}"
        reason = candidate.objection or rejection
        return Place(rank=rank, candidate=candidate, by=REJECTED, explain=lambda: reason)
    if len(pair) == 1:
        by = "only" if rank == 1 else "last"
        return Place(rank=rank, candidate=candidate, by=by, explain=str)
    other = pair[1]
    if other.is_denied:
        reason = "the next candidate was rejected"
        return Place(rank=rank, candidate=candidate, by=NEXT_REJECTED, explain=lambda: reason)
    if candidate.ruling_effect != other.ruling_effect:
        reason = "a person chose this candidate, or ruled out the next one"
        return Place(rank=rank, candidate=candidate, by="ruling", explain=lambda: reason)
    if candidate.id in decided and other.id not in decided:
        reason = _DECIDED_REASON
        return Place(rank=rank, candidate=candidate, by=str(stages[0]), explain=lambda: reason)
    return _place_by_scores(stages, scores, rank, candidate, other)


def _place_by_scores(
    stages: Sequence[Stage],
    scores: Sequence[Scores],
    rank: int,
    candidate: BallotCandidate,
    other: BallotCandidate,
) -> Place:
    """Return the place of `candidate`, with the first stage that ranks it above `other`."""
    for stage, score in zip(stages, scores, strict=True):
        if score.keys[candidate.id] == score.keys[other.id]:
            continue
        if stage.rule.name == "checks" and is_untrusted(other) and not is_untrusted(candidate):
            return Place(rank=rank, candidate=candidate, by="trust", explain=lambda: _TRUST_REASON)
        explain = partial(_format_score_comparison, score, candidate, other)
        return Place(rank=rank, candidate=candidate, by=str(stage), explain=explain)
    if candidate.result == other.result:
        reason = "identical to the next candidate"
    else:
        reason = "tied with the next candidate, so the order is random"
    return Place(rank=rank, candidate=candidate, by="lot", explain=lambda: reason)


def _format_score_comparison(
    score: Scores, candidate: BallotCandidate, other: BallotCandidate
) -> str:
    if score.advantage:
        return score.advantage
    first = score.describe(candidate)
    second = score.describe(other)
    if first == second:
        return ""  # the difference is finer than the description, which would say nothing
    return f"{first} vs. {second}"


def _explain_first_rank(
    contenders: Sequence[BallotCandidate],
    status: Status,
    places: Sequence[Place],
    vote_scores: Scores,
) -> str:
    """Return a sentence that explains why the first candidate ranks first."""
    first = places[0]
    candidate = first.candidate
    if first.by == "ruling":
        return f"{candidate.name} ranks first: {first.reason}"
    if status == "failing":
        return _explain_why_no_winner(places)
    reason = _IN_MERGE_QUEUE if first.by == ON_BRANCH else first.reason
    if status == "decided":
        return f"{candidate.name}'s candidate has won: {reason or _DECIDED_REASON}"
    if status == "contested":
        return (
            "The winner is contested. Either people or voters have chosen different candidates, "
            "or one of the devices involved has two conflicting versions of its log. For now, "
            f"{candidate.name} ranks first: {reason or _DECIDED_REASON}"
        )
    if template := _UNCONTESTED_SENTENCES.get(first.by):
        return template.format(name=candidate.name, tests=format_test_summary(candidate))
    return _explain_first_difference(contenders, places, vote_scores)


def _explain_first_difference(
    contenders: Sequence[BallotCandidate], places: Sequence[Place], vote_scores: Scores
) -> str:
    """Explain why the first candidate, and those identical to it, rank above the others."""
    candidate = places[0].candidate
    last = places[-1]
    for place, following in pairwise(places):
        if place.candidate.result != following.candidate.result:
            last = place
            break
    if last.by in _RUNNER_UP_REASONS:
        return _describe_lead(contenders, places, last, vote_scores)
    text = f"{candidate.name} leads"
    if label := get_rule_label(last.by):
        text += f" on {label}"
    return f"{text}: {last.reason}" if last.reason else text


def _explain_why_no_winner(places: Sequence[Place]) -> str:
    first = places[0].candidate
    verdict = first.verdict
    if verdict and (verdict.awaits_review or not first.checks.failed):
        return join_sentences(
            f"No candidate is accepted. The best is {first.name}'s, and its verdict is "
            f"“{format_verdict_label(verdict)}”.",
            explain_verdict(verdict),
        )
    tests = format_test_summary(first)
    if places[0].by == "lot":
        return (
            f"No candidate passes the tests. {first.name} and {places[1].candidate.name} are tied "
            f"for best: {tests}"
        )
    return f"No candidate passes the tests. The best is {first.name}'s: {tests}"


_UNCONTESTED_SENTENCES = {
    "only": "The only candidate is {name}'s: {tests}",
    NEXT_REJECTED: "The only candidate that was not rejected is {name}'s: {tests}",
    ON_BRANCH: "{name}'s candidate ranks first because the merge queue has picked it: {tests}",
}


def _describe_lead(
    contenders: Sequence[BallotCandidate],
    places: Sequence[Place],
    last: Place,
    vote_scores: Scores,
) -> str:
    """Describe the leader's test results and votes, and the deciding rule if those are tied.

    `last` is the lowest-ranked candidate that is identical to the leader.
    """
    candidate = places[0].candidate
    by = last.by
    other = places[last.rank].candidate if last.rank < len(places) else None
    text = f"{candidate.name} leads"
    tallies = (tally for item in contenders for tally in item.votes)
    has_votes = by in {"voices", "support"} or any(tally.ups or tally.downs for tally in tallies)
    if candidate.checks != UNTESTED:
        text = f"{text} with {format_test_summary(candidate)}"
        if by == "checks" and other is not None:
            text = f"{text}. Next is {other.name} with {describe_test_result(other)}"
        elif has_votes:
            text = f"{text}, and is {vote_scores.describe(candidate)}"
    else:
        if has_votes:
            text = f"{text}, {vote_scores.describe(candidate)}"
        if any(contender.checks != UNTESTED for contender in contenders):
            text = f"{text}. Its test result: {format_test_summary(candidate)}"
    if other is None:
        return text
    deciding_rule = _name_deciding_rule(by, last.candidate, other)
    if drawback := _RUNNER_UP_REASONS[deciding_rule]:
        text = join_sentences(text, drawback.format(other.name))
    return text


_RUNNER_UP_REASONS = {
    "checks": "",
    "support": "",
    "advice": "{}'s candidate ranks lower on a reviewer's advice.",
    "voices": "",
    "trust": "{}'s candidate ranks lower, because it is from a device that is not trusted here.",
    "warnings": "{}'s candidate ranks lower, because it has more warnings.",
    "unflagged": "",
    "rival_tests": "{}'s candidate fails more of the tests that the other candidates added.",
    "similarity": (
        "{}'s candidate ranks lower, because it differs more from the changes of other agents."
    ),
    "agreement": "{}'s candidate ranks lower, because other agents agree with it less.",
    "verified": ("{}'s candidate ranks lower, because no test proves that its change works."),
    "record": (
        "{}'s candidate ranks lower because of how often each author was right on earlier tasks."
    ),
    "untrusted": (
        "{}'s candidate ranks lower, because it has fewer votes from devices that are not "
        "trusted here, which only break ties."
    ),
    "lot": "{}'s candidate is just as good, so the tie was broken at random.",
    "last": "",
    NEXT_REJECTED: "",
}
"""The stages that weigh evidence, each with the sentence that describes a runner-up who loses."""


def _compute_status(
    ballot: Ballot, contenders: Sequence[BallotCandidate], decided: frozenset[str], *, forked: bool
) -> Status:
    contenders = [item for item in contenders if not item.is_denied]
    if not contenders:
        return "open"
    # A ruling of "none so far" does not apply to candidates published after it.
    has_remaining = any(item.ruling_effect != RulingEffect.RULED_OUT for item in contenders)
    chosen = {ruling.candidate for ruling in ballot.rulings}
    if has_remaining:
        chosen.discard(None)
    settled = chosen | decided
    if len(settled) > 1 or (settled and forked):
        return "contested"
    if settled:
        return "decided"
    failed = [item for item in contenders if has_failed(item)]
    trusted = [item for item in contenders if not is_untrusted(item)]
    if failed and failed == trusted:
        return "failing"
    return "leading"
