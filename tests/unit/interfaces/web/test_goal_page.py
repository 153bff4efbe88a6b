"""What a goal's page says about its test, and about a goal that has stopped."""

from __future__ import annotations

from typing import get_args

import pytest
from msgspec.structs import replace

from waggle.interfaces.web.goal_page import describe_halted_goal
from waggle.interfaces.web.goal_rounds import describe_test
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.records.goals import GoalLimit, GoalRun

FAILED = GoalRun(question="q", terms="t", tree="t")
PASSED = replace(FAILED, passed=True)


@pytest.mark.parametrize(
    ("run", "number", "state", "label", "tone"),
    [
        (None, 0, "working", "No run recorded", ""),
        (FAILED, 0, "working", "Not passing yet", ""),
        (replace(FAILED, problem="no such file"), 0, "stopped", "Cannot start", "lost"),
        (FAILED, 2, "stopped", "Failed after round 2", "lost"),
        (PASSED, 0, "working", "Passed before any work", "warn"),
        (PASSED, 1, "working", "Passed after round 1", "done"),
        (PASSED, 1, "met", "Passes", "done"),
        (replace(PASSED, uncounted=("test_a.py",)), 1, "met", "Passes", "warn"),
    ],
)
def test_a_test_is_labelled_by_its_last_run(
    run: GoalRun | None, number: int, state: str, label: str, tone: str
) -> None:
    test = describe_test("pytest", run, number, state)
    assert (test.label, test.tone) == (label, tone)


def test_every_limit_has_a_heading_of_its_own() -> None:
    goal = GoalStatus(task="q", title="", state="stopped", round=1, rounds_max=1, tasks=1, done=1)
    limits = get_args(GoalLimit)
    headings = {describe_halted_goal(replace(goal, limit=limit)).heading for limit in limits}
    assert len(headings) == len(limits)
