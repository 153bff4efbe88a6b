"""What a reviewer's standard error can decide."""

import pytest
from msgspec.structs import replace

from waggle.agents.reviews.reviewer import build_no_decision_error, read_review
from waggle.agents.runs.query import build_answer
from waggle.isolation.clients.output.reply import ModelReply, ReplyMessage
from waggle.isolation.clients.output.transcript_parser import TranscriptSummary
from waggle.isolation.sandbox.process import ProcessEnd


@pytest.mark.parametrize(
    ("stdout", "stderr", "rejects"),
    [("", "APPROVE", None), ("Hm.", "REJECT", True), ("APPROVE", "REJECT", False)],
)
def test_standard_error_can_only_reject_what_is_undecided(stdout, stderr, rejects):
    reply = ModelReply((ReplyMessage(whole=stdout, text=stdout),))
    process_end = ProcessEnd(exit=0, timed_out=False, duration_ms=1)
    answer = build_answer("review", TranscriptSummary(), reply, process_end)
    noise = "private\nCHECK: private\nFOLLOW-UP: private"
    review = read_review(replace(answer, stderr=f"{noise}\n{stderr}"))
    assert review.rejects is rejects
    assert "private" not in repr(review)


@pytest.mark.parametrize("stdout", ["", "It looks right."])
def test_an_approval_on_standard_error_is_named(stdout):
    reply = ModelReply((ReplyMessage(whole=stdout, text=stdout),))
    process_end = ProcessEnd(exit=0, timed_out=False, duration_ms=1)
    answer = build_answer("review", TranscriptSummary(), reply, process_end)
    error = build_no_decision_error(replace(answer, stderr="APPROVE\nexiting"), "review.log")
    assert "APPROVE on standard error" in error.observation
    assert "on standard output" in error.next_step
    echoed = build_no_decision_error(replace(answer, stderr="APPROVE or REJECT"), "review.log")
    assert "APPROVE" not in echoed.observation
