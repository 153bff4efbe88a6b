"""The web UI shows a command's own result, and advises no command that has a button."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.base.actions import UserAction, format_lines
from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.commands.landing.landed import Landed
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.commands.results.approve import Decision, Rejected
from waggle.interfaces.commands.worker.answer import Answered
from waggle.interfaces.commands.worker.pause import Paused
from waggle.interfaces.web.item_forms import FORM_COMMANDS
from waggle.interfaces.web.result_lines import list_result_lines

LANDED = Landed(branch="main", commit="b", before="a", results=["c"], text="", pushed=False)


def describe(command, result) -> str:
    """Return the page's text, which must have every sentence that the terminal has."""
    operation = load_command(command)
    lines = list_result_lines(operation, result)
    sentences = [line for line in operation.show(result) if not isinstance(line, UserAction)]
    assert [line for line in lines if line in sentences] == sentences
    text = "\n".join(lines)
    assert [name for name in FORM_COMMANDS if f"`waggle {name}" in text] == []
    return text


def test_a_rejection_says_what_it_cannot_undo() -> None:
    verdict = Verdict(kind="verified")
    decision = Decision(
        candidate="c", task="t", title="Tax", agent="ann", verdict=verdict, state="failed"
    )
    result = Rejected(
        results=["c"], instead={"t": None}, rejected=[decision], landed=["c"], deployed=["it ran"]
    )
    text = describe("reject", result)
    assert text.startswith("Rejected ann's change for “Tax”")
    assert "task has failed" in text
    assert "revert 1 rejected change" in text
    assert "it ran" in text


def test_only_the_terminal_advises_a_command_that_has_a_button() -> None:
    result = Paused(paused=True, by=None, since=None, reason="A freeze")
    terminal = "\n".join(format_lines(load_command("pause").show(result)))
    assert "`waggle resume`" in terminal
    page = "\n".join(list_result_lines(load_command("pause"), result))
    assert "A freeze" in page
    assert "`waggle resume`" not in page


def test_a_landing_does_not_claim_tests_that_did_not_run() -> None:
    result = replace(LANDED, tested=False, awaiting_review=2, stale_log="origin was away")
    text = describe("land", result)
    assert text.startswith("Landed 1 change on main.")
    assert "No tests were run" in text
    assert "origin was away" in text
    assert "2 changes" in text


def test_a_reply_promises_a_worker_only_if_one_runs() -> None:
    result = Answered(task="t", questions=["Which?"], queued=True, resumed=[], has_worker=False)
    assert "no worker is running" in describe("answer", result).lower()
    assert "a worker is running" in describe("answer", replace(result, has_worker=True)).lower()


def test_a_branch_for_a_pull_request_is_confirmed_without_its_markdown() -> None:
    result = replace(LANDED, branch="fix", text="## Tax", pushed=True, remote="origin")
    lines = list_result_lines(load_command("land"), result)
    assert lines[0].startswith("The branch fix, with 1 change, was pushed to origin")
    assert "## Tax" not in lines
