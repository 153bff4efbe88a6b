"""What follows when a person chooses another answer than later steps or effects were given."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from hashlib import blake2b

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import format_truncated_list, sanitize_line, shorten_id
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.answers import EffectUse, list_effect_uses
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import AnswerDecision, AnswerEvidence
from waggle.core.votes.ballot import Ballot, BallotCandidate
from waggle.core.votes.rulings import PastDecision
from waggle.core.votes.wordings import identify_wording

EFFECTS_SHOWN_MAX = 3


def is_same_answer(task: Task, first: BallotCandidate, second: BallotCandidate) -> bool:
    """Return whether two answers to `task` agree, even in the fields that its votes leave out."""
    if first.result != second.result:
        return False
    return not task.body.vote_on or identify_wording(first) == identify_wording(second)


def hash_correction(
    task: Task, ballot: Ballot, chosen: BallotCandidate, counted: Collection[str]
) -> str:
    """Return a hash of a person's answer `chosen`, if its digest hides that it is another one.

    The digest stands for the first answer that had it, preferably one of the `counted` choices.
    """
    agreeing = [answer for answer in ballot.candidates if answer.result == chosen.result]
    first = min(agreeing, key=lambda answer: (answer.id not in counted, answer.at, answer.id))
    if is_same_answer(task, first, chosen):
        return ""
    wording = identify_wording(chosen).encode(errors="replace")
    return blake2b(wording, digest_size=16).hexdigest()


def list_overruled_uses(
    view: ViewSnapshot, task: Task, ballot: Ballot, chosen: BallotCandidate | None
) -> list[EffectUse]:
    """Return the effects that have started with another answer to `task` than `chosen`."""
    overruled = [
        answer.id
        for answer in ballot.candidates
        if chosen is None or not is_same_answer(task, answer, chosen)
    ]
    return list_effect_uses(view, overruled)


def is_confirmed(
    evidence: AnswerEvidence, decisions: Iterable[PastDecision], uses: Sequence[EffectUse]
) -> bool:
    """Return whether a person has approved the answer after `uses`, when it was already chosen.

    The decision that overrules an effect's answer cannot also acknowledge that it has done so.
    """
    if not evidence.approved or evidence.approved_ms < timestamp_to_millis(uses[-1].at):
        return False
    earlier = [decision for decision in decisions if decision.made < evidence.approved_ms]
    if not earlier:
        return False
    previous = max(earlier, key=lambda decision: decision.made)
    if previous.rejects or previous.candidate is None:
        return evidence.approved in evidence.chosen_at  # the count has chosen it instead
    return previous.candidate == evidence.approved


def describe_overruled_uses(decision: AnswerDecision, uses: Sequence[EffectUse]) -> str:
    """Say that `uses` have acted on an answer that `decision` no longer has, and what to do."""
    names = format_truncated_list(list(dict.fromkeys(map(_name_effect, uses))), EFFECTS_SHOWN_MAX)
    text = (
        f"the effect {names} has already started with answer {shorten_id(uses[0].answer)}, which "
        "is no longer chosen. waggle neither undoes nor repeats an effect, so put it right yourself"
    )
    if decision.chosen:
        return f"{text}; `waggle approve {shorten_id(decision.chosen.id)}` then ends this notice"
    return f"{text}; `waggle approve {shorten_id(decision.task)} --text ANSWER` gives the answer"


def _name_effect(use: EffectUse) -> str:
    if use.key is None:
        return f"of task {shorten_id(use.task)}"
    return sanitize_line(use.key, 80)
