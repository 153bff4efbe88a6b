"""Texts that each round compares with those in the log, which other versions may have written."""

from waggle.forge import issue_plan
from waggle.forge.pull_planner import _CLOSED_BATCH


def test_holds_keep_their_bytes() -> None:
    assert issue_plan.BLOCKED_HOLD == "waits for {names} to be closed"
    assert issue_plan.CYCLE_HOLD == "its blockers form a cycle; remove one: {path}"


def test_the_reason_for_a_closed_batch_keeps_its_bytes() -> None:
    assert _CLOSED_BATCH == "the batch's pull request was closed"
