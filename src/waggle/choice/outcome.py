"""The outcome: rules composed, a status, and an explanation for every place.

Statuses (DESIGN: what is irrevocable acts on `final` only, which the strong ledger will give):

    open       no candidate, or all of them rejected
    leading    the best by what is here; may change with what arrives
    failing    every result fails the task's own tests: nobody leads, the first came nearest
    decided    a monotone condition holds for the electorate that the task names, each voter's
               first vote counting, or an operator ruled; more entries do not undo it
    contested  decided, and a rival is decided too, or operators disagree, or a log was forked

Only monotone conditions can be decided without coordination (Hellerstein and Alvaro, "Keeping
CALM", CACM 2020): reaching a threshold of first approvals is one; being ahead, being the heaviest
or the first in time is not, so those rules lead and never decide.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache, partial
from itertools import pairwise
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.ids import blake2b
from waggle.base.shape import Shape
from waggle.choice.ballot import UNTESTED, Ballot, Standing
from waggle.choice.rules import (
    ALIASES,
    DEFAULT,
    RULES,
    Rule,
    Scores,
    check_tier,
    has_failed,
    is_unproved,
    tested,
)
from waggle.choice.verdicts import format_verdict

Status = Literal["open", "leading", "failing", "decided", "contested"]
RULED_OUT = "ruled out"
REJECTED = "rejected"
LEFT = "left"
ON_BRANCH = "branch"
NAMED_MAX = 6
_STANDS = "it stands on waggle/next, and others are built on it"
_STAGE = re.compile(r"([a-z_]+)(?:\(([0-9]{1,6})\))?")


class Stage(Struct, frozen=True):
    """A rule with its number: one stage of a composition."""

    rule: Rule
    number: int

    def __str__(self) -> str:
        return f"{self.rule.name}({self.number})" if self.rule.takes else self.rule.name


class Place(Struct, frozen=True, kw_only=True):
    """A candidate's place, and what puts it before the next one."""

    rank: int
    candidate: Standing
    by: str
    """The stage that separates it from the next place, or `ruling`, `ruled out`, `only`, `last`,
    `lot` (equal in everything), `rejected`, `left` (the next one is rejected)."""
    tell: Callable[[], str]
    """Gives `why`: few places are shown, and words take longer than finding the order."""

    @property
    def why(self) -> str:
        """What separates it, in words; empty for the last place."""
        return self.tell()


class Outcome(Shape, frozen=True, kw_only=True):
    """The order of a task's candidates by a rule, with its status and its reasons."""

    task: str
    rule: str
    status: Status
    places: tuple[Place, ...]
    said: str = ""
    """Why the first place is first, in a sentence."""
    superseded: tuple[Standing, ...] = ()

    @property
    def equals(self) -> tuple[Standing, ...]:
        """The results that passed their tests as well as the first one: one for each result."""
        first = self.places[0].candidate if self.places else None
        if first is None or not first.exams.passed or self.status != "leading":
            return ()
        tier = check_tier(first)
        live = (one.candidate for one in self.places if one.candidate.rejected is None)
        tied = (one for one in live if check_tier(one) == tier)
        found: dict[str, Standing] = {}
        for one in tied:
            found.setdefault(one.result, one)
        return tuple(found.values()) if len(found) > 1 else ()

    @property
    def winner(self) -> Standing | None:
        """The first place; None while there is no candidate, all fail, or it is ruled out."""
        if not self.places or self.places[0].by == RULED_OUT or self.status == "failing":
            return None
        return self.places[0].candidate


@lru_cache(maxsize=256)
def parse(expression: str) -> tuple[Stage, ...]:
    """Read a composition such as `checks > threshold(2) > size`; raise `invalid`."""
    stages = []
    for part in expression.split(">"):
        match = _STAGE.fullmatch(part.strip())
        rule = RULES.get(ALIASES.get(match[1], match[1])) if match else None
        if match is None or rule is None or bool(rule.takes) != bool(match[2]):
            known = ", ".join(f"{r.name}({r.takes})" if r.takes else r.name for r in RULES.values())
            raise WaggleError(
                "invalid",
                f"{part.strip()!r} is no rule",
                f"Compose rules with '>': {known}; the default is '{DEFAULT}'.",
            )
        stages.append(Stage(rule, int(match[2] or 0)))
    return tuple(stages)


def choose(
    ballot: Ballot,
    stages: Sequence[Stage],
    *,
    first_approvals: Mapping[str, int] | None = None,
    forked: bool = False,
    standing: str | None = None,
) -> Outcome:
    """Order a ballot. `first_approvals` counts the electorate's first votes where one is named.

    `forked` tells that the log of an author or voter of this task has two histories. `standing` is
    the result on which others are being built: nobody but an operator puts another one before it.
    """
    named = ballot.rulings[0].candidate if ballot.rulings else None
    decided = _decided(ballot, stages, first_approvals or {})
    # Whoever supersedes what was decided does not undo the decision.
    kept = {standing.id for standing in ballot.current} | decided
    running = [standing for standing in ballot.standings if standing.id in kept]
    scores = [stage.rule.score(running, stage.number, ballot.register) for stage in stages]

    def key(one: Standing) -> tuple[object, ...]:
        # The ruled one itself, then equal results, then what came after the ruling, then the rest.
        counts = one.rejected is None
        settled = (counts, one.id == named, one.ruled, one.id in decided, one.id == standing)
        return (*settled, *[score.keys[one.id] for score in scores])

    ordered = sorted(running, key=partial(_lot, ballot.task))
    ordered.sort(key=key, reverse=True)
    pairs = [ordered[rank : rank + 2] for rank in range(len(ordered))]
    places = [_place(stages, scores, decided, rank, pair) for rank, pair in enumerate(pairs, 1)]
    if places and ordered[0].id == standing and len(places) > 1 and places[0].by != "ruling":
        places[0] = replace(places[0], by=ON_BRANCH, tell=lambda: _STANDS)
    if places and (first := _ruled(ballot, ordered[0])):
        places[0] = first
    status = _status(ballot, running, decided, forked=forked)
    rules = [stage.rule.name for stage in stages]
    asked = scores[rules.index("voices")] if "voices" in rules else None
    voices = asked or RULES["voices"].score(running, 0, ballot.register)
    found = Outcome(
        task=ballot.task,
        rule=" > ".join(map(str, stages)),
        status=status,
        places=tuple(places),
        said=_sentence(running, status, places, voices) if places else "",
        superseded=tuple(one for one in ballot.standings if one.id not in kept),
    )
    is_tied = found.equals and not places[0].candidate.exams.doubted
    why = _put_first(places) if is_tied else ""
    return replace(found, said=_tied(found.equals, why)) if why else found


def _put_first(places: Sequence[Place]) -> str:
    """Why one of several equals stands first, where the default rule tells."""
    pairs = pairwise(places)
    last = next((a for a, b in pairs if a.candidate.result != b.candidate.result), places[-1])
    return _FIRST.get(last.by, "") if places[0].by in _TOLD else ""


_FIRST = {
    "voices": "since more speaks for it",
    "record": "since its author was right more often",
    "unflagged": "since there is less to beware of",
    "agreement": "since more agents brought the same",
    "lot": "by lot alone",
}


def _tied(equals: Sequence[Standing], why: str) -> str:
    """Say that no test tells results apart, before saying which stands first."""
    names = [one.name for one in equals]
    some = ", ".join(names[:NAMED_MAX]) + (" ..." if len(names) > NAMED_MAX else "")
    told = f"The tests cannot tell these {len(names)} results apart"
    return f"{told}: {some}; {names[0]} stands first, {why}"


def _lot(task: str, one: Standing) -> tuple[bytes, str]:
    """Draw a candidate's lot among equals, by its task and its author's name.

    Not by its id: who publishes often enough gets one as low as it likes.
    """
    return blake2b(f"{task} {one.author}".encode(), digest_size=8).digest(), one.id


def _decided(
    ballot: Ballot, stages: Sequence[Stage], first_approvals: Mapping[str, int]
) -> frozenset[str]:
    """Candidates for which the rule's monotone condition holds, whatever comes later."""
    if not stages[0].rule.monotone:
        return frozenset()
    needed = max(stages[0].number, 1)
    return frozenset(
        one.id
        for one in ballot.standings
        if first_approvals.get(one.id, 0) >= needed and one.rejected is None
    )


def _ruled(ballot: Ballot, one: Standing) -> Place | None:
    """The first place as the operators have it; None where they leave that to the rules."""
    if one.rejected is not None:
        why = f"the operator rejected it: {one.rejected or 'no reason given'}"
        return Place(rank=1, candidate=one, by=RULED_OUT, tell=lambda: why)
    if not ballot.rulings:
        return None
    ruling = ballot.rulings[0]
    reason = ruling.reason or "no reason given"
    if ruling.candidate == one.id:
        why = f"the operator ruled: {reason}"
        return Place(rank=1, candidate=one, by="ruling", tell=lambda: why)
    if ruling.candidate is not None:
        why = f"the operator ruled for {ruling.candidate[:12]}, which is not here: {reason}"
        return Place(rank=1, candidate=one, by=RULED_OUT, tell=lambda: why)
    if one.ruled == -1:
        why = f"the operator ruled that none is good enough: {reason}"
        return Place(rank=1, candidate=one, by=RULED_OUT, tell=lambda: why)
    return None


def _place(
    stages: Sequence[Stage],
    scores: Sequence[Scores],
    decided: frozenset[str],
    rank: int,
    pair: Sequence[Standing],
) -> Place:
    one = pair[0]
    if one.rejected is not None:
        why = f"the operator rejected it: {one.rejected or 'no reason given'}"
        return Place(rank=rank, candidate=one, by=REJECTED, tell=lambda: why)
    if len(pair) == 1:
        return Place(rank=rank, candidate=one, by="only" if rank == 1 else "last", tell=str)
    other = pair[1]
    if other.rejected is not None or one.ruled != other.ruled:
        by, why = (
            "ruling",
            "an operator's ruling speaks against the next one, or for this very result",
        )
        if other.rejected is not None:
            by, why = LEFT, "the next one is rejected"
        return Place(rank=rank, candidate=one, by=by, tell=lambda: why)
    if one.id in decided and other.id not in decided:
        why = "the electorate's first votes decided for it"
        return Place(rank=rank, candidate=one, by=str(stages[0]), tell=lambda: why)
    for stage, score in zip(stages, scores, strict=True):
        if score.keys[one.id] != score.keys[other.id]:
            words = partial(_against, score, one, other)
            return Place(rank=rank, candidate=one, by=str(stage), tell=words)
    same = one.result == other.result
    why = "the very same result" if same else "equal in everything, so lots were drawn"
    return Place(rank=rank, candidate=one, by="lot", tell=lambda: why)


def _against(score: Scores, one: Standing, other: Standing) -> str:
    return f"{score.words(one)}, against {score.words(other)}"


def _sentence(
    running: Sequence[Standing], status: Status, places: Sequence[Place], voices: Scores
) -> str:
    """Say why the first place is first, and no more than that."""
    first = places[0]
    one, tests = first.candidate, tested(first.candidate)
    if first.by in {"ruling", RULED_OUT} and first.why.startswith("the operator"):
        return f"{first.why[0].upper()}{first.why[1:]}"
    if status == "failing":
        return _describe_failure(places)
    if status in {"decided", "contested"}:
        return f"{status.capitalize()}: {first.why or 'the first votes were for it'}"
    if first.by in _ALONE:
        return f"{_ALONE[first.by]}, by {one.name}: {tests}"
    # Who brought the very same is no rival: what puts the last of them before others decides.
    pairs = pairwise(places)
    last = next((a for a, b in pairs if a.candidate.result != b.candidate.result), places[-1])
    if last.by in _TOLD:
        return _led(running, places, last, voices)
    return f"Leads by {last.by}: {last.why}"


def _describe_failure(places: Sequence[Place]) -> str:
    first = places[0].candidate
    verdict = first.verdict
    if verdict and (verdict.awaits_review or not first.exams.failed):
        return f"No candidate is accepted; {first.name} came nearest ({format_verdict(verdict)})"
    near = f"nearest came {first.name}"
    if places[0].by == "lot":
        near = f"{first.name} and {places[1].candidate.name} came equally near"
    return f"Nobody passes the tests; {near}: {tested(first)}"


_ALONE = {
    "only": "The only result",
    LEFT: "The only result that is not rejected",
    ON_BRANCH: "Stands on waggle/next",
}


def _led(running: Sequence[Standing], places: Sequence[Place], last: Place, voices: Scores) -> str:
    """Say by which tests and voices one leads, and what decides where these don't.

    `last` is the last place with that very result.
    """
    one, by = places[0].candidate, last.by
    other = places[last.rank].candidate if last.rank < len(places) else None
    if one.exams != UNTESTED:
        said = f"{one.name} leads with {tested(one)}"
        if by == "checks" and other is not None:
            said = f"{said}; next is {other.name} with {tested(other)}"
        else:
            said = f"{said}, and {voices.words(one)}"
    else:
        said = f"{one.name} leads: {voices.words(one)}"
        if any(others.exams != UNTESTED for others in running):
            said = f"{said}, but {tested(one)}"
    if one.exams.doubted:
        said = f"{said}, but it was not checked for memorised answers as others were"
    if _TOLD[by] and other is not None:
        said = f"{said}; {other.name}'s is as good, {_TOLD[by]}"
    return said


_TOLD = {
    "checks": "",
    "voices": "",
    "record": "but its author was right less often",
    "unflagged": "but has more to beware of",
    "agreement": "but fewer brought it",
    "lot": "so lots were drawn",
    "last": "",
    LEFT: "",
}
"""Stages of the default rule, and what a sentence says of the next place where they separate it."""


def _status(
    ballot: Ballot, running: Sequence[Standing], decided: frozenset[str], *, forked: bool
) -> Status:
    running = [one for one in running if one.rejected is None]
    if not running:
        return "open"
    # "None so far" decides nothing about what was published after it.
    fresh = any(one.ruled >= 0 for one in running)
    ruled = {one.candidate for one in ballot.rulings if one.candidate is not None or not fresh}
    settled = ruled | decided
    if not settled:
        failed = [one for one in running if has_failed(one)]
        ours = [one for one in running if not is_unproved(one)]
        return "failing" if failed and failed == ours else "leading"
    return "contested" if len(settled) > 1 or forked else "decided"
