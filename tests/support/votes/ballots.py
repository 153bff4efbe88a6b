"""Candidates, tallies and rulings as plain values, for tests of the ranking rules."""

from __future__ import annotations

import msgspec

from waggle.core.votes.ballot import BallotCandidate, CheckSummary, VoteTally
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.rulings import RulingInForce
from waggle.core.votes.track_records import VoterGroup


def make_candidate(candidate_id: str, **changes: object) -> BallotCandidate:
    plain = BallotCandidate(
        id=candidate_id,
        author=f"r/{candidate_id[:2]}",
        at=1,
        commit=None,
        base=None,
        result=candidate_id[:32],
        size=10,
        tokens=None,
        confidence=None,
        supersedes=None,
        flags=(),
        denied_hosts=(),
        summary=None,
        content="null",
        raced=0,
        ruling_effect=RulingEffect.NONE,
        group=VoterGroup(f"model:{candidate_id[:2]}"),
    )
    return msgspec.structs.replace(plain, **changes)


def make_tally(
    ups: int = 0, downs: int = 0, family: str = "model:v", abstain: int = 0
) -> VoteTally:
    return VoteTally(VoterGroup(family), ups + downs + abstain, ups, downs, 50 * ups, 50 * downs)


PASSED, FAILED = CheckSummary(passed=1), CheckSummary(failed=1)


def make_ruling(candidate: str | None, operator: str = "op", made: int = 5) -> RulingInForce:
    return RulingInForce(candidate, "because", operator, made)
