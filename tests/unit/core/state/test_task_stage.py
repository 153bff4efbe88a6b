"""The rule that decides a task's stage, where its sources disagree."""

from __future__ import annotations

import pytest

from waggle.core.state.task_stage import QueueFacts, StageFacts, decide_stage

ACCEPTED = QueueFacts(state="done", has_candidate=True, would_land=True)
IN_REVIEW = QueueFacts(state="review", has_candidate=True)
UNKNOWN = QueueFacts(is_unknown=True)


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (StageFacts(is_claimed=True), "claimed"),
        (StageFacts(is_claimed=True, is_running=True, candidates="has a winner"), "running"),
        (StageFacts(is_claimed=True, candidates="has a winner"), "has a winner"),
        (StageFacts(is_claimed=True, is_interrupted=True, candidates="tied"), "stopped"),
        (StageFacts(has_race_question=True, candidates="failed"), "needs input"),
        (StageFacts(candidates="failed"), "failed"),
        (StageFacts(candidates="failed", queue=QueueFacts(state="ready")), "ready"),
        (StageFacts(queue=QueueFacts(state="running")), "ready"),
        (StageFacts(queue=QueueFacts(state="running"), is_unjudged=True), "unjudged"),
        (StageFacts(queue=QueueFacts(state="ready"), is_blocked=True), "waiting"),
        (StageFacts(queue=QueueFacts(state="waiting", has_candidate=True)), "held"),
        (StageFacts(queue=QueueFacts(state="waiting", has_notice=True)), "on hold"),
        (StageFacts(queue=IN_REVIEW, stored="done"), "in review"),
        (StageFacts(queue=IN_REVIEW, stored="dropped"), "dropped"),
        (StageFacts(queue=ACCEPTED), "accepted"),
        (StageFacts(queue=ACCEPTED, candidates="landed"), "landed"),
        (StageFacts(queue=QueueFacts(state="done"), stored="done"), "done"),
        (
            StageFacts(queue=QueueFacts(state="done", has_notice=True), candidates="landed"),
            "conflict",
        ),
        (StageFacts(effect="in doubt", is_claimed=True), "in doubt"),
        (StageFacts(queue=UNKNOWN, is_blocked=True), "waiting"),
        (StageFacts(queue=UNKNOWN, is_claimed=True), "claimed"),
        (StageFacts(queue=UNKNOWN, stored="done", candidates="answered"), "waiting"),
        (StageFacts(queue=UNKNOWN, stored="done", candidates="landed"), "landed"),
    ],
)
def test_stage(facts: StageFacts, expected: str) -> None:
    assert decide_stage(facts) == expected
