"""The results of `land`, `combine` and `next` say what happened, for the terminal and the web."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.base.actions import UserAction, format_command_line, format_lines
from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.commands.landing.combine import Combined, combine
from waggle.interfaces.commands.landing.land import land
from waggle.interfaces.commands.landing.landed import Landed, format_landing_outcome
from waggle.interfaces.commands.landing.output import (
    BranchShape,
    ExcludedCandidate,
    QueuedTaskState,
    format_branch_status,
)
from waggle.interfaces.commands.landing.risky_changes import RiskyChange, WarnedChange
from waggle.workqueue.integration.reverts import RevertedChange
from waggle.workqueue.landing.host_notices import HostNotice

LANDED = Landed(branch="main", commit="b", before="a", results=["c"], text="", pushed=False)
COMBINED = Combined(candidate="c", task="t", of=("a", "b"), passed=True, failing=[])
REVERTED = RevertedChange(result="d", task="u", title="Fee", cause="rejected", replacement=None)
LONG_REASON = "The merge goes wrong. " * 100 + "THE END."


def split_lines(lines) -> tuple[str, list[str]]:
    """Return the sentences, which must name no command of waggle, and the actions' commands."""
    shown = list(lines)
    text = "\n".join(line for line in shown if isinstance(line, str))
    assert "`waggle" not in text
    return text, [format_command_line(line) for line in shown if isinstance(line, UserAction)]


def show_branch(task: QueuedTaskState, **fields) -> str:
    empty = {"results": [], "taken_back": [], "unfit": [], "stuck": "", "counts": {}}
    branch = BranchShape(onto="main", base="a", tip="a", tested=True, tasks=[task], **empty)
    return "\n".join(format_branch_status(replace(branch, **fields)))


def test_a_landing_says_what_landed_and_what_a_person_should_still_read() -> None:
    result = replace(
        LANDED,
        pushed=True,
        remote="origin",
        taken_back=("d",),
        reverted=(REVERTED,),
        high_risk=(RiskyChange(result="c", task="t", title="Tax"),),
        host_notice=HostNotice(remote="origin", branch="main", commit="b", lines=("Bypassed",)),
        update_command="git pull",
    )
    text, commands = split_lines(land.show(result))
    assert text.startswith("Landed 1 change on main, and pushed to origin.")
    for fact in ("1 rejected change", "All tests pass.", "“Tax”", "`git pull`", "| Bypassed"):
        assert fact in text
    assert commands == ["waggle show c", "waggle land --as NAME"]


def test_a_lone_revert_is_listed_below_the_headline() -> None:
    task = QueuedTaskState(task="u", title="Fee", state="ready", why="", result=None, agent=None)
    headline, revert, *_ = show_branch(task, taken_back=["d"], reverted=(REVERTED,)).splitlines()
    assert headline.endswith("has what would land on main:")
    assert revert.startswith("  The next landing reverts 1 rejected change")


def test_a_shared_warning_is_printed_once_after_the_specific_ones() -> None:
    flags = {"a": ("Shared.",), "b": ("Shared.", "Specific."), "c": ("Shared.",)}
    warned = tuple(
        WarnedChange(result=name, task=name, title=name, warnings=warnings, kept_both=())
        for name, warnings in flags.items()
    )
    tasks = [
        QueuedTaskState(
            task=name, title=name, state="done", why="", result=name, agent="ann", flags=warnings
        )
        for name, warnings in flags.items()
    ]
    landed, _ = split_lines(land.show(replace(LANDED, warned=warned)))
    for text in (landed, show_branch(tasks[0], results=tasks)):
        assert text.count("Shared.") == 1
        assert text.index("Specific.") < text.index("each of the 3 changes") < text.index("Shared.")


def test_a_landing_tells_a_failed_task_from_a_change_that_waits() -> None:
    text, commands = split_lines(land.show(replace(LANDED, failed_tasks=1)))
    assert "1 failed task" in text
    assert commands == ["waggle status"]
    text, commands = split_lines(land.show(replace(LANDED, awaiting_rebase=2)))
    assert "Left out 2 changes" in text
    assert commands == ["waggle work"]


@pytest.mark.parametrize(
    ("remote", "place"), [("origin", "pushed to origin"), (None, "this clone")]
)
def test_only_the_terminal_has_the_text_for_a_pull_request(remote: str | None, place: str) -> None:
    result = replace(LANDED, branch="fix", text="## Tax", pushed=bool(remote), remote=remote)
    outcome, _ = split_lines(format_landing_outcome(result))
    assert outcome.startswith("The branch fix, with 1 change,")
    assert place in outcome
    assert "## Tax" not in outcome
    assert list(format_lines(land.show(result)))[-1] == "## Tax"


def test_a_combination_names_its_candidate_and_how_its_tests_did() -> None:
    text, commands = split_lines(combine.show(COMBINED))
    assert text.endswith("new candidate c. It passes its tests.")
    assert commands == ["waggle diff c", "waggle approve c"]
    failed = replace(COMBINED, passed=False, verdict=Verdict(kind="failed", reason=LONG_REASON))
    text, _ = split_lines(combine.show(failed))
    assert "did not pass" in text
    assert LONG_REASON in text
    assert "make check" in split_lines(combine.show(replace(failed, failing=["make check"])))[0]


@pytest.mark.parametrize("explains_conflict", [True, False])
def test_a_conflict_is_explained_whole_and_once(*, explains_conflict: bool) -> None:
    task = QueuedTaskState(
        task="t",
        title="Tax",
        state="ready",
        why=f"{LONG_REASON} It is retried." if explains_conflict else "It timed out.",
        result=None,
        agent=None,
        explains_conflict=explains_conflict,
    )
    excluded = ExcludedCandidate(result="c", task="t", title="Tax", why=LONG_REASON)
    assert show_branch(task, unfit=[excluded]).count(LONG_REASON) == 1


def test_the_reason_of_a_held_change_is_not_cut() -> None:
    task = QueuedTaskState(
        task="t", title="Tax", state="waiting", why=LONG_REASON, result="c", agent="ann"
    )
    assert LONG_REASON in show_branch(task, held=[task])
