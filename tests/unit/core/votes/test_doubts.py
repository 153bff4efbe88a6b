"""What a doubt does to a verdict."""

from typing import get_args

import pytest

from waggle.core.votes.doubts import Doubt, DoubtCode, describe_doubt
from waggle.core.votes.verdicts import Verdict, add_doubts

LANDED_BY_HAND = {"reviewer_rejected", "missing_ci_steps", "unreviewed_merge"}


@pytest.mark.parametrize("code", [*get_args(DoubtCode), "from_a_later_version"])
@pytest.mark.parametrize("kind", ["verified", "unverified", "no_code_change", "needs_review"])
def test_no_reviewer_accepts_a_change_whose_doubt_needs_a_person(kind, code):
    verdict = add_doubts(Verdict(kind=kind, approved_by="bot"), [Doubt(code=code)] * 2)
    assert verdict.doubts == (Doubt(code=code),)
    assert verdict.is_accepted == (code in LANDED_BY_HAND)
    assert verdict.awaits_review != verdict.is_accepted


def test_a_doubt_does_not_turn_a_failure_into_a_review():
    failed = Verdict(kind="failed")
    assert add_doubts(failed, [Doubt(code="left_out")]) == failed


def test_each_code_has_its_own_sentence():
    unknown = describe_doubt(Doubt(code="")).removesuffix("().")
    sentences = {describe_doubt(Doubt(code=code)) for code in get_args(DoubtCode)}
    assert len(sentences) == len(get_args(DoubtCode))
    assert not any(sentence.startswith(unknown) for sentence in sentences)
