"""A verdict is shown with the person's decision first, and with its failures counted."""

from __future__ import annotations

import pytest

from waggle.core.votes.verdicts import OPENED_BY_TASK, Verdict, iter_evidence_lines
from waggle.interfaces.commands.output import verdict_text

REVIEWED = Verdict(kind="needs_review", reason="weakens tests: skips a", approved_by="codex")


def test_a_persons_approval_replaces_an_agents_in_the_label() -> None:
    assert verdict_text.format_label(REVIEWED, accepted=True) == "approved by an agent"
    assert verdict_text.format_label(REVIEWED, by_person=True) == "approved by a person"
    counts = verdict_text.format_label_counts([REVIEWED, REVIEWED], by_person=[True, False])
    assert counts == "1 approved by a person, 1 approved by an agent"
    assert verdict_text.format_label_counts([REVIEWED]) == "1 approved by an agent"


@pytest.mark.parametrize("verdict", [REVIEWED, Verdict(kind="verified", proving_tests=("a",))])
def test_a_persons_approval_comes_before_the_evidence(verdict: Verdict) -> None:
    first, *rest = verdict_text.format_verdict_lines(verdict, accepted=True)
    assert first.startswith("approved by a person")
    assert rest
    assert "by a person" not in "\n".join(verdict_text.format_verdict_lines(verdict))


@pytest.mark.parametrize("names", [("a", "b", "c"), ("adds tax", "rounds up", "sums all")])
def test_failing_tests_are_counted_and_then_named_once(names: tuple[str, ...]) -> None:
    listed = ", ".join(names)
    verdict = Verdict(kind="failed", reason=f"{listed} fail", failing_tests=names)
    lines = list(verdict_text.format_verdict_lines(verdict, brief=True))
    assert lines == [f"failed: 3 tests fail: {listed}."]


def test_test_edits_that_the_task_allows_are_explained_only_to_people() -> None:
    verdict = Verdict(kind="verified", approved_by=OPENED_BY_TASK)
    [line] = verdict_text.format_evidence(verdict)
    assert "without anyone having to look" in line
    assert list(iter_evidence_lines(verdict)) == ["approved by: --work (an option of the task)"]


def test_an_agents_question_is_not_reworded() -> None:
    verdict = Verdict(kind="needs_input", reason="made no changes")
    assert verdict_text.format_reason(verdict) == verdict.reason
