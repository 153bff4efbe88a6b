"""Which answer completes a task. Pure, so devices with the same entries agree.

1. The operator's choice applies, and then that of the task's named voters.
2. Otherwise it is the earliest choice that a device has recorded, so later votes change nothing.
3. But a choice on which a landed change or an effect relied stands against an earlier one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.ranking.ballot import Ballot, BallotCandidate
from waggle.ranking.track_records import UNTRUSTED_GROUP
from waggle.utils.clock import timestamp_to_millis
from waggle.utils.text import shorten_id

ANSWER_FILE = "waggle-answer.md"
"""The only file of a candidate whose answer is too long for its entry."""


class AnswerEvidence(Struct, frozen=True, kw_only=True):
    """What the log says about the answers to one task."""

    answers: tuple[BallotCandidate, ...]
    """Those that can win."""
    approved: str | None = None
    """The one that a person has chosen."""
    elected: frozenset[str] = frozenset()
    """Those that enough of the named voters have approved."""
    chosen_at: Mapping[str, int] = {}
    """When a trusted device first chose each."""
    relied_on_by: Mapping[str, str] = {}
    """For an answer, a task whose landed change or effect is based on it."""
    needs_approval: bool = False
    has_named_voters: bool = False


class AnswerDecision(Struct, frozen=True):
    """The state of a task's answers. Without `chosen` or `hold`, a worker has yet to decide."""

    answers: tuple[BallotCandidate, ...] = ()
    """The answers that can win: trusted, current and not rejected."""
    chosen: BallotCandidate | None = None
    hold: str = ""
    """Why the task stays open until a person or its voters act, with the next step."""
    conflict: str = ""
    """How devices have acted on different answers, with the next step."""
    in_review: BallotCandidate | None = None
    """The answer that would be chosen if the task needed no approval."""


def is_answer(candidate: BallotCandidate) -> bool:
    """Return whether `candidate` is a text, in its entry or attached to it."""
    is_inline = candidate.content.startswith('"') and candidate.content != '""'
    return candidate.commit is None and (is_inline or candidate.content == f'["{ANSWER_FILE}"]')


def drop_voted_down_answers(answers: Sequence[BallotCandidate]) -> list[BallotCandidate]:
    """Return `answers` without the texts that voters on trusted devices have only voted down."""
    approved = set()
    rejected = set()
    for answer in answers:
        tallies = [tally for tally in answer.votes if tally.group.key != UNTRUSTED_GROUP]
        if any(tally.ups for tally in tallies):
            approved.add(answer.result)
        if any(tally.downs for tally in tallies):
            rejected.add(answer.result)
    return [answer for answer in answers if answer.result not in rejected - approved]


def drop_rejected_answers(
    ballot: Ballot, answers: Sequence[BallotCandidate]
) -> list[BallotCandidate]:
    """Return `answers` without those that the operator has rejected, or whose text equals one."""
    rejected = {answer.result for answer in answers if answer.rejected is not None}
    blanket_ms = max((item.made for item in ballot.rulings if item.candidate is None), default=0)
    approved = {ruling.candidate for ruling in ballot.rulings[:1]}
    kept = []
    for answer in answers:
        is_ruled_out = answer.result in rejected or timestamp_to_millis(answer.at) <= blanket_ms
        if answer.rejected is None and (answer.id in approved or not is_ruled_out):
            kept.append(answer)
    return kept


def decide_answer(evidence: AnswerEvidence) -> AnswerDecision:
    """Apply this module's rules to `evidence`."""
    answers = evidence.answers
    for answer in answers:
        if answer.id == evidence.approved:
            return AnswerDecision(answers, answer)
    choices = _list_choices(evidence)
    if hold := _explain_hold(evidence, choices):
        in_review = choices[0] if choices and evidence.needs_approval else None
        return AnswerDecision(answers, hold=hold, in_review=in_review)
    if not choices:
        return AnswerDecision(answers)
    relied_on = [choice for choice in choices if choice.id in evidence.relied_on_by]
    chosen = (relied_on or choices)[0]
    rivals = [choice for choice in (*relied_on, choices[0]) if choice.result != chosen.result]
    if not rivals:
        return AnswerDecision(answers, chosen)
    return AnswerDecision(answers, chosen, conflict=_describe_conflict(evidence, chosen, rivals[0]))


def _list_choices(evidence: AnswerEvidence) -> list[BallotCandidate]:
    """Return the answers that the named voters, or else devices, have chosen, earliest first."""
    elected = [answer for answer in evidence.answers if answer.id in evidence.elected]
    if elected:
        return sorted(elected, key=lambda answer: (answer.at, answer.id))
    chosen = [answer for answer in evidence.answers if answer.id in evidence.chosen_at]
    return sorted(chosen, key=lambda answer: (evidence.chosen_at[answer.id], answer.id))


def _explain_hold(evidence: AnswerEvidence, choices: Sequence[BallotCandidate]) -> str:
    if not choices:
        if evidence.answers and not drop_voted_down_answers(evidence.answers):
            return (
                f"every answer was voted down; `waggle approve {shorten_id(evidence.answers[0].id)}"
                "` accepts one anyway, and editing the task asks again"
            )
        return ""
    approve = f"`waggle approve {shorten_id(choices[0].id)}`"
    if evidence.needs_approval:
        return f"its answer needs your approval: {approve}"
    if evidence.has_named_voters and choices[0].id not in evidence.elected:
        return f"it waits for its named voters to `waggle vote`; {approve} decides without them"
    is_relied_on = any(choice.id in evidence.relied_on_by for choice in choices)
    elected_texts = {choice.result for choice in choices if choice.id in evidence.elected}
    if len(elected_texts) > 1 and not is_relied_on:
        return f"its named voters approved different answers; {approve} chooses the earliest"
    return ""


def _describe_conflict(
    evidence: AnswerEvidence, chosen: BallotCandidate, rival: BallotCandidate
) -> str:
    name = shorten_id(chosen.id)
    text = (
        f"conflicting choices: answer {name} stands because task "
        f"{shorten_id(evidence.relied_on_by[chosen.id])} relied on it, although "
        f"{shorten_id(rival.id)} was chosen too"
    )
    if other := evidence.relied_on_by.get(rival.id):
        text += f" and task {shorten_id(other)} relied on that"
    return f"{text}. `waggle approve {name}` confirms it"
