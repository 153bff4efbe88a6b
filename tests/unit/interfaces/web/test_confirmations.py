"""A confirmation keeps the warnings of a result, and advises no command that has a button."""

from __future__ import annotations

from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.commands.effects.effects import Approved
from waggle.interfaces.commands.landing.land import Landed
from waggle.interfaces.commands.results.approve import Decision, Rejected
from waggle.interfaces.commands.worker.answer import Answered
from waggle.interfaces.web.confirmations import SubmittedForm, describe_result


def describe(command, result, **known) -> str:
    text = "\n".join(describe_result(command, result, SubmittedForm(**known)))
    assert "waggle" not in text
    return text


def test_a_rejection_says_what_it_cannot_undo() -> None:
    verdict = Verdict(kind="verified")
    decision = Decision(
        candidate="c", task="t", title="Tax", agent="ann", verdict=verdict, state="failed"
    )
    result = Rejected(
        results=["c"], instead={"t": None}, rejected=[decision], landed=["c"], deployed=["it ran"]
    )
    assert describe("reject", result).splitlines() == [
        "Rejected ann's change for “Tax”. The task has no attempts left.",
        "The next landing reverts 1 rejected change that had already landed.",
        "it ran",
    ]


def test_a_landing_does_not_claim_tests_that_did_not_run() -> None:
    result = Landed(
        branch="main", commit="b", before="a", results=["c"], text="", pushed=False,
        tested=False, awaiting_review=2, stale_log="origin was away",
    )  # fmt: skip
    text = describe("land", result)
    assert text.startswith("Landed 1 change on main. No tests were run")
    assert "origin was away" in text
    assert "2 changes in review" in text


def test_a_reply_promises_a_worker_only_if_one_runs() -> None:
    result = Answered(task="t", questions=["Which?"], queued=True, resumed=[])
    assert "no worker is running" in describe("answer", result)
    assert "a worker is running" in describe("answer", result, has_worker=True)


def test_the_approval_of_an_effect_keeps_its_warning() -> None:
    result = Approved(request="r", allowed=True, warning="nobody has read it", needs_sync=True)
    assert len(describe("effects approve", result).splitlines()) == 3
    assert "syncs" not in describe("effects approve", result, has_worker=True)


def test_a_branch_for_a_pull_request_is_confirmed_without_its_markdown() -> None:
    result = Landed(
        branch="fix", commit="b", before=None, results=["c"], text="## Tax", pushed=True,
        remote="origin",
    )  # fmt: skip
    text = describe("land", result)
    assert text.startswith("The branch fix, with 1 change, was pushed to origin. Open a pull")
    assert "##" not in text
