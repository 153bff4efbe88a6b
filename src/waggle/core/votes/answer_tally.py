"""Count the answers to a question by conclusion, with their checks and the votes on them. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.question_records import RequestedBallot
from waggle.core.votes.votes import NEUTRAL_SCORE, Opinion
from waggle.core.votes.wordings import adopt_conclusions, identify_wording

JUDGE_SUFFIX = "-judge"
"""A vote under an author's name would not count for that author's answer, and favor the others."""
_RUN_NUMBER = re.compile(r"\.[0-9]+\Z")
_TURN_NUMBER = re.compile(r"[#.][0-9]+\Z")


class Conclusion(Struct, frozen=True, kw_only=True):
    """The answers that agree, and the evidence about them."""

    answers: tuple[BallotCandidate, ...]
    """The first represents them: it has the wording that was judged, or else the commonest."""
    samples: int
    """How many authors have reached it."""
    has_passed: bool | None = None
    """The outcome of the question's check, or None if that has not run on that wording."""
    voters: frozenset[str] = frozenset()
    """Everyone who has voted on it or abstained, as `replica/name`."""
    approvers: frozenset[str] = frozenset()
    objectors: frozenset[str] = frozenset()
    is_voted_out: bool = False

    @property
    def first(self) -> BallotCandidate:
        """The answer that represents it."""
        return self.answers[0]


class Tally(Struct, frozen=True, kw_only=True):
    """Everything that the rule for deciding a question reads."""

    conclusions: tuple[Conclusion, ...] = ()
    """Those with the most samples come first, and among those the oldest."""
    authors: frozenset[str] = frozenset()
    """Everyone who has used an attempt, even for a malformed or rejected answer."""
    request: RequestedBallot | None = None
    """The latest request for votes on the current answers. It replaces the earlier ones."""
    named_request: RequestedBallot | None = None
    """The latest one for a judge that a user has named, which no unnamed judge replaces."""
    judges: frozenset[str] = frozenset()
    """Everyone whom any of those requests has named."""
    announced_judges: tuple[str, ...] = ()
    """The judges that users have named for the current text, before there was anything to see."""

    @property
    def standing(self) -> list[Conclusion]:
        """The conclusions that have not failed the check. They are the ones that judges see."""
        return [item for item in self.conclusions if item.has_passed is not False]

    @property
    def viable(self) -> list[Conclusion]:
        """The conclusions that have neither failed the check nor been voted out."""
        return [item for item in self.standing if not item.is_voted_out]

    @property
    def owing_judges(self) -> list[str]:
        """The judges that were asked and have not voted on every answer that they were to see."""
        return self.list_owing(self.named_request) or self.list_owing(self.request)

    @property
    def unasked_judges(self) -> tuple[str, ...]:
        """The announced judges, until a named judge is asked or one of them has voted."""
        if self.named_request or any(map(self.has_voted_on_all, self.announced_judges)):
            return ()
        return self.announced_judges

    @property
    def needs_named_judge(self) -> bool:
        """Whether the votes of judges that nobody has named cannot decide the question now."""
        return bool(self.unasked_judges) or any(map(self.has_abstained, self.viable))

    def list_owing(self, request: RequestedBallot | None) -> list[str]:
        """Return the judges that owe a vote on `request`."""
        if request is None:
            return []
        shown = [
            item
            for item in self.standing
            if any(answer.id in request.candidates for answer in item.answers)
        ]
        return [
            judge for judge in request.judges if any(judge not in item.voters for item in shown)
        ]

    def is_judged(self, conclusion: Conclusion) -> bool:
        """Return whether a judge has voted on `conclusion`, in any of the requested ballots."""
        return not conclusion.voters.isdisjoint(self.judges)

    def has_abstained(self, conclusion: Conclusion) -> bool:
        """Return whether the named judge has seen `conclusion`, and is neither for nor against."""
        if self.named_request is None:
            return False
        named = self.named_request.judges
        decided = conclusion.approvers | conclusion.objectors
        return not conclusion.voters.isdisjoint(named) and decided.isdisjoint(named)

    def has_voted_on_all(self, voter: str) -> bool:
        """Return whether `voter`, given as `replica/name`, has voted on all that judges see."""
        return all(voter in item.voters for item in self.standing)


def count_answers(
    answers: Sequence[BallotCandidate],
    *,
    authors: frozenset[str],
    votes: Iterable[Opinion] = (),
    outcomes: Mapping[str, bool] | None = None,
    requests: Sequence[RequestedBallot] = (),
    announced_judges: Sequence[str] = (),
) -> Tally:
    """Count the `answers` that can win, given the trusted evidence about them.

    `outcomes` are those of the check, by answer. The latest of the `requests` comes first.
    """
    outcomes = outcomes or {}
    request = next(iter(requests), None)
    requested = request.candidates if request else ()
    votes_by_answer = group_by(votes, lambda vote: vote.candidate)
    oldest_first = sorted(adopt_conclusions(answers), key=lambda answer: (answer.at, answer.id))
    # An author has one sample, even if two of its processes have answered concurrently.
    counted = {answer.author: answer for answer in oldest_first}
    conclusions = []
    for agreeing in group_by(oldest_first, lambda answer: answer.result).values():
        cast = [vote for answer in agreeing for vote in votes_by_answer.get(answer.id, ())]
        approved = [vote.candidate for vote in cast if vote.score > NEUTRAL_SCORE]
        for group, has_passed in _divide_by_check(agreeing, outcomes, {*requested, *approved}):
            conclusion = Conclusion(
                answers=tuple(group),
                samples=sum(counted[answer.author] is answer for answer in group),
                has_passed=has_passed,
            )
            if cast:
                conclusion = _add_votes(conclusion, cast)
            conclusions.append(conclusion)
    conclusions.sort(key=lambda conclusion: -conclusion.samples)
    judges = frozenset(judge for item in requests for judge in item.judges)
    return Tally(
        conclusions=tuple(conclusions),
        authors=authors,
        request=request,
        named_request=next((item for item in requests if item.is_named), None),
        judges=judges,
        announced_judges=tuple(announced_judges),
    )


def merge_repeated_turns(tally: Tally) -> Tally:
    """Count the agreeing samples of a model's turn from only one device, whatever their names.

    Devices that work apart each give a model its turn, and the model must not confirm itself.
    One device repeats a turn only for agents that its user has set up with the same model.
    """
    repeats: set[str] = set()
    conclusions = []
    for conclusion in tally.conclusions:
        samples = [item for item in conclusion.answers if item.raced]
        samples = [item for item in samples if item.author in tally.authors]
        later: set[str] = set()
        for turn in group_by(samples, _identify_turn).values():
            authors = dict.fromkeys(sample.author for sample in turn)
            counted = max(group_by(authors, get_writer_replica).values(), key=len)
            later.update(authors.keys() - counted)
        repeats.update(later)
        conclusions.append(replace(conclusion, samples=max(conclusion.samples - len(later), 0)))
    conclusions.sort(key=lambda conclusion: -conclusion.samples)
    return replace(tally, conclusions=tuple(conclusions), authors=tally.authors - repeats)


def _identify_turn(sample: BallotCandidate) -> tuple[str, str]:
    """Return the recorded model of `sample` and the number of its turn, or else only its name."""
    name = get_writer_name(sample.author)
    if not sample.group.key.startswith("model:"):
        return "", name
    number = _TURN_NUMBER.search(name)
    return sample.group.key, number[0] if number else ""


def _divide_by_check(
    agreeing: Sequence[BallotCandidate], outcomes: Mapping[str, bool], judged: Collection[str]
) -> Iterator[tuple[list[BallotCandidate], bool | None]]:
    """Yield the `agreeing` answers that can be delivered, and apart from them those that failed.

    Each list starts with its representative, and comes with the outcome of the check on that.
    A check says nothing about another wording: `makefile` can fail where `Makefile` passes.
    """

    def rank_wording(answers: Sequence[BallotCandidate]) -> tuple[bool, int, bool]:
        ids = {answer.id for answer in answers}
        return ids.isdisjoint(judged), -len(ids), ids.isdisjoint(outcomes)

    standing: list[BallotCandidate] = []
    failed: list[BallotCandidate] = []
    for answers in sorted(group_by(agreeing, identify_wording).values(), key=rank_wording):
        # Their evidence differs, so an answer that was examined represents the others.
        answers.sort(key=lambda answer: (answer.id not in outcomes, answer.id not in judged))
        if any(outcomes.get(answer.id) is False for answer in answers):
            failed += answers
        else:
            standing += answers
    if standing:
        yield standing, outcomes.get(standing[0].id)
    if failed:
        yield failed, False


def _add_votes(conclusion: Conclusion, votes: Sequence[Opinion]) -> Conclusion:
    approvers = frozenset(vote.voter for vote in votes if vote.score > NEUTRAL_SCORE)
    objectors = frozenset(vote.voter for vote in votes if vote.score < NEUTRAL_SCORE)
    authors = {voter for voter in approvers | objectors if _is_author(voter, conclusion)}
    # An author's approval answers no objection: every model tends to prefer its own answer.
    is_outvoted = len(objectors - authors) > len(approvers - authors)
    is_only_rejected = bool(objectors) and not approvers
    return replace(
        conclusion,
        voters=frozenset(vote.voter for vote in votes),
        approvers=approvers,
        objectors=objectors,
        is_voted_out=is_outvoted or is_only_rejected,
    )


def _is_author(voter: str, conclusion: Conclusion) -> bool:
    """Return whether `voter` has reached `conclusion`, or is such an agent acting as a judge."""
    name = get_writer_name(voter)
    for answer in conclusion.answers:
        agent = _RUN_NUMBER.sub("", get_writer_name(answer.author))
        if voter == answer.author or name == agent + JUDGE_SUFFIX:
            return True
    return False


def describe_self_agreement(tally: Tally, chosen: BallotCandidate | None) -> str:
    """Return `DecidedStep.self_agreement`, which keeps its bytes: recorded digests include it."""
    if name := find_self_agreeing_model(tally, chosen):
        return f"one model agreed with itself: only {name} gave the chosen answer"
    return ""


def explain_self_agreement(tally: Tally, chosen: BallotCandidate | None) -> str:
    """Say so if several samples have reached the `chosen` answer, and all are from one model."""
    if name := find_self_agreeing_model(tally, chosen):
        return (
            f"One model agreed with itself: only {name} gave the chosen answer, in several "
            "attempts. A model can repeat its own mistake, so check that answer if it matters."
        )
    return ""


def find_self_agreeing_model(tally: Tally, chosen: BallotCandidate | None) -> str:
    """Return the model that has given the `chosen` answer several times and alone, or ""."""
    for conclusion in tally.conclusions:
        ids = {answer.id for answer in conclusion.answers}
        # Its count leaves out a repeated turn, on which an older version may have chosen it.
        authors = {answer.author for answer in conclusion.answers}
        if chosen and len(authors) > 1 and chosen.id in ids:
            sources = set(map(_identify_source, conclusion.answers))
            if len(sources) == 1:
                [(_, name)] = sources
                return name
    return ""


def _identify_source(answer: BallotCandidate) -> tuple[str, str]:
    """Return the voter group and the name of what has given `answer`, as the log records them."""
    group, name = answer.group.key, get_writer_name(answer.author)
    kind, _, model = group.partition(":")
    if kind == "model":
        return group, model
    if kind == "vendor":  # no model was named, and different agents can run the same program
        return group, _RUN_NUMBER.sub("", name)
    return group, answer.author  # such as a function, which may call another model each time
