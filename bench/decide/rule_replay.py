"""Decides a question from given replies, with waggle's pure rule or with `space.decide`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import cache

from msgspec import Struct

from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_rule import QuestionAction, Terms, propose_next_step
from waggle.core.votes.answer_tally import Conclusion, Tally, count_answers
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.track_records import VoterGroup
from waggle.core.winners.samples import build_sample, extract_conclusion
from waggle.core.winners.step_result import OpenQuestionError
from waggle.interfaces.api.space import Space

TERMS = Terms(lead=2, attempts=8)
_QUESTION = Task(
    id="question",
    by="bench/caller",
    at=0,
    seq=1,
    body=TaskAdd(title="Which option is right?", wants_answer=True),
    state="open",
    visible=True,
    conflicts=0,
    blockers=0,
    gone=0,
)


class Outcome(Struct, frozen=True):
    """How a question has ended."""

    answer: str | None
    """The chosen conclusion, or the leader of an open question. None if no reply had one."""
    samples: int
    is_decided: bool = True


@cache
def _read_reply(reply: str, number: int) -> BallotCandidate:
    """Return sample `number` as the rule would get it from the log."""
    body = build_sample(_QUESTION, reply, text_hash="")
    assert body.result is not None
    return BallotCandidate(
        id=str(number),
        author=f"bench/model#{number}",
        at=number,
        result=body.result,
        conclusion=body.conclusion,
        malformed=body.malformed or "",
        content=json.dumps(reply),
        size=len(reply),
        group=VoterGroup("bench"),
        raced=1,
        ruling_effect=RulingEffect.NONE,
        commit=None,
        base=None,
        tokens=None,
        confidence=None,
        supersedes=None,
        summary=None,
        flags=(),
        denied_hosts=(),
    )


def _count_replies(replies: Sequence[str]) -> Tally:
    samples = [_read_reply(reply, number) for number, reply in enumerate(replies)]
    return count_answers(
        [sample for sample in samples if not sample.malformed],
        authors=frozenset(sample.author for sample in samples),
    )


def _read_first(conclusions: Sequence[Conclusion], replies: Sequence[str]) -> str | None:
    if not conclusions:
        return None
    answer = conclusions[0].first
    return extract_conclusion(answer, replies[answer.at])


def take_majority(replies: Sequence[str]) -> Outcome:
    """Return the most frequent conclusion of all `replies`. The earliest wins a tie."""
    return Outcome(_read_first(_count_replies(replies).conclusions, replies), len(replies))


def follow_rule(replies: Sequence[str]) -> Outcome:
    """Take as many of `replies` as the rule asks for, until it chooses or gives up."""
    used = 0
    while True:
        tally = _count_replies(replies[:used])
        proposal = propose_next_step(TERMS, tally)
        if proposal.action is QuestionAction.CHOOSE:
            return Outcome(_read_first(proposal.conclusions, replies), used)
        if proposal.action is not QuestionAction.SAMPLE:
            return Outcome(_read_first(tally.conclusions, replies), used, is_decided=False)
        used += proposal.count


async def decide_in_space(space: Space, key: str, replies: Sequence[str]) -> Outcome:
    """Return what the real `space.decide` makes of `replies`."""
    asked = []

    async def replay(_prompt: str, sample: int) -> str:
        asked.append(sample)
        return replies[sample]

    try:
        step = await space.decide(
            _QUESTION.prompt, agents=[replay], lead=TERMS.lead, attempts=TERMS.attempts, key=key
        )
    except OpenQuestionError as error:
        return Outcome(next(iter(error.tally), None), len(asked), is_decided=False)
    return Outcome(step.value, len(asked))
