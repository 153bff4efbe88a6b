"""Texts that the log stores or prompts quote keep their bytes. Only their display is reworded."""

from __future__ import annotations

import pytest

from waggle.agents.records.agent_questions import ANSWER_NOTE_PREFIX, QUESTION_NOTE_PREFIX
from waggle.agents.reviews.judging import HIDDEN_TESTS_FAIL
from waggle.agents.runs.reports import format_question_note
from waggle.core.votes.findings import RankingFinding, RivalFailure, format_prompt_clause
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.core.votes.stored_reasons import explain_caveat, explain_reason, explain_verdict
from waggle.core.votes.verdicts import (
    NO_PROOF_REASON,
    Verdict,
    format_verdict,
    iter_evidence_lines,
)
from waggle.core.winners import malformed_reasons
from waggle.workqueue.integration.goal_chains import REQUEST_START


def test_the_strings_that_are_matched_in_logs_keep_their_bytes() -> None:
    assert HIDDEN_TESTS_FAIL == "hidden tests fail"
    assert NO_PROOF_REASON == "no test fails without this change"
    assert QUESTION_NOTE_PREFIX == "asks (reply with "
    assert ANSWER_NOTE_PREFIX == "answered (accept with "
    assert REQUEST_START == "Is the goal met?"


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        (HIDDEN_TESTS_FAIL, "The change fails the hidden tests"),
        (NO_PROOF_REASON, "no test shows that it works"),
        ("a, b, c and 4 more fail", "7 tests fail: a, b, c and 4 more."),
        ("made no changes; last message: Done", "no changes. Its last message was: Done"),
        (
            format_question_note("3fa2b1c0", "EUR or USD?"),
            "run `waggle answer 3fa2b1c0 TEXT`. It asks: EUR or USD?",
        ),
        (
            f"{ANSWER_NOTE_PREFIX}`waggle a`, or insist on a change with `waggle b`): It is 4",
            "run `waggle a`. To insist on a change, run `waggle b`. It answered: It is 4",
        ),
    ],
)
def test_a_stored_reason_is_reworded_for_people(stored: str, shown: str) -> None:
    assert shown in explain_reason(stored)


def test_an_unknown_text_stays_as_it_is() -> None:
    text = "from a newer version: {0}"
    assert explain_reason(text) == explain_caveat(text) == text


def test_a_reviewers_prompt_gets_the_stored_words_of_a_verdict() -> None:
    verdict = Verdict(
        kind="needs_review",
        reason="weakens tests: skips a",
        failing_tests=("b",),
        caveats=("no test loaded c.py",),
        skipped_tests=SkippedTests(count=2),
    )
    assert format_verdict(verdict) == "needs review: weakens tests: skips a"
    evidence = ["failing tests: b", "2 tests skipped", "caveat: no test loaded c.py"]
    assert list(iter_evidence_lines(verdict)) == evidence
    assert explain_verdict(verdict).startswith("The change weakens the tests.")


def test_a_retry_gets_the_stored_words_of_a_refused_reply() -> None:
    stored = [
        malformed_reasons.WRONG_FORM,
        malformed_reasons.NO_CONCLUSION,
        malformed_reasons.NO_MARKER,
        malformed_reasons.UNCLEAR_CORRECTION,
        malformed_reasons.ENDED_IN_REASONING,
        malformed_reasons.ASKED_FOR_INPUT,
        malformed_reasons.NO_SCHEMA_APPLIED,
    ]
    assert stored == [
        "it has the wrong form",
        "it has no conclusion",
        "no line starts with ANSWER: to set it apart from its reasoning",
        "a later ANSWER: within a line may have taken its answer back",
        "it ended inside its reasoning",
        "it asked for input, and gave no line with ANSWER:",
        "an older version of waggle made it without the question's schema",
    ]
    assert not any(reason in malformed_reasons.explain_malformed(reason) for reason in stored)


def test_a_prompt_about_a_failed_task_keeps_the_words_of_an_outdated_test() -> None:
    failures = [
        RivalFailure(
            candidate=agent, agent=agent, test_candidate="", test_author="", test="a", assertion=""
        )
        for agent in ("ann", "bob")
    ]
    finding = RankingFinding(
        kind="outdated_test", line="For people.", failures=failures, outdated_tests=["a", "b"]
    )
    assert format_prompt_clause(finding) == (
        "A test may be outdated: ann and bob each break a and 1 more, which may describe the old "
        "behaviour"
    )
