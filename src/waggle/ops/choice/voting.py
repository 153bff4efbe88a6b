"""`vote`: a score for a result, from somebody who looked at it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

from waggle.base.errors import WaggleError
from waggle.base.shape import Shape
from waggle.base.words import short
from waggle.choice.votes import Vote
from waggle.ops.call import Call, Durable
from waggle.ops.operation import CANDIDATE, Arg, CandidateArg, Tool, operation, opt


class Voted(Shape, frozen=True, kw_only=True):
    """The vote that was cast."""

    vote: str
    candidate: str
    score: int
    durable: Durable = Durable()


def _score(score: int | None, *, up: bool | None, down: bool | None) -> int:
    """One score that was asked for, where not up is down; raise `usage`."""
    ups = {100 * said for said in (up, None if down is None else not down) if said is not None}
    scores = ups if score is None else ups | {score}
    if len(scores) != 1:
        raise WaggleError(
            "usage",
            "a vote is exactly one of --up, --down and --score 0..100",
            "Repeat with one of them, e.g. `waggle vote CANDIDATE --up`.",
        )
    return scores.pop()


def _show_voted(result: Voted) -> Iterator[str]:
    yield f"vote {short(result.vote)}: {result.score} for candidate {short(result.candidate)}"


@operation(
    "vote",
    example='waggle vote 8c1d22aa --up --reason "reads well, handles the empty file"',
    show=_show_voted,
    writes=True,
    tool=Tool(
        "Vote on a candidate. Your last vote counts; on your own candidate none does.",
        takes=(
            CANDIDATE,
            Arg("score", "0 reject to 100 approve", required=True),
            Arg("reason", "why"),
            Arg("blind", "you have not seen author, model or votes"),
        ),
    ),
    in_race="results",
)
def vote(
    call: Call,
    candidate: CandidateArg,
    *,
    up: Annotated[bool | None, opt("approve (a score of 100)")] = None,
    down: Annotated[bool | None, opt("reject (a score of 0)")] = None,
    score: Annotated[int | None, opt("anything between, 0 to 100", "N", least=0, most=100)] = None,
    reason: Annotated[str | None, opt("why", "TEXT")] = None,
    blind: Annotated[bool, opt("you were not shown author, model and others' votes")] = False,
) -> Voted:
    """Vote on a candidate. Your last vote counts; votes on your own candidate do not."""
    body = Vote(
        score=_score(score, up=up, down=down),
        candidate=call.candidate(candidate, newest=True),
        reason=reason,
        blind=blind,
        raced=call.vouched,
    )
    written, body = call.append(body)
    return Voted(vote=written.id, candidate=body.candidate, score=body.score)
