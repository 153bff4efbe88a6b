"""People read about a goal in whole sentences, while the log and agents keep their words."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.interfaces.commands.output.goal_text import format_goals
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.questions import build_note, build_question_text
from waggle.workqueue.goals.rule import MACHINE, UNCOUNTED_FILES, GoalAnswer, GoalFacts, decide_goal
from waggle.workqueue.integration import goal_failures
from waggle.workqueue.integration.goal_chains import TITLE_PREFIX
from waggle.workqueue.integration.goal_failures import explain_goal_failure

FAILED = GoalFacts(
    number=1,
    rounds_max=2,
    is_checked=True,
    has_test=True,
    test_failure="failing: test_total",
    answer=GoalAnswer("yes"),
)


def test_the_title_prefix_keeps_its_bytes():
    """Logs of earlier versions have it, and a goal's wording is found by removing it."""
    assert TITLE_PREFIX.encode() == b"Check the goal: "
    assert build_question_text("Sell jam") == ("Check the goal: Sell jam", "")


@pytest.mark.parametrize(
    ("built", "stored", "shown"),
    [
        (goal_failures.TIMED_OUT, "it ran out of time", "The goal's test ran out of time."),
        (goal_failures.UNFINISHED, "it did not run to its end", "test did not run to its end."),
        (f"{goal_failures.FLAKY}a", "it failed before it passed: a", "were run again: a."),
        (f"{goal_failures.EXITED}2 (no db)", "it exited with 2 (no db)", "exit status 2 (no db)."),
        (f"{goal_failures.FAILING}a[{{}}]", "failing: a[{}]", "These tests fail: a[{}]."),
        (goal_failures.ALL_SKIPPED, "all its tests were skipped", "proves nothing"),
        (
            goal_failures.UNCONFIRMED,
            "the check for code that fools it did not finish",
            "could not confirm the result",
        ),
        (
            f"{goal_failures.FOOLED}a",
            "the code fools it, because wrong expected values pass too: a",
            "put wrong expected values into a, the test still passed",
        ),
        (f"{goal_failures.EVADED}a", "no longer run: a", "work and no longer run: a."),
        (
            f"{goal_failures.FAILING}a{goal_failures.MACHINE_SIGN}no db",
            "failing: a; as before the work, no db",
            "fail: a. The cause may be the machine",
        ),
        (
            f"{goal_failures.FAILING}a{goal_failures.UNCOUNTED_START}b{goal_failures.UNCOUNTED_END}",
            "failing: a; it passes only with the changes to b, which do not count",
            "fail: a. The test would pass with the changes to b, but",
        ),
        ("from a later version", "from a later version", "did not pass: from a later version."),
    ],
)
def test_a_failure_keeps_its_words_for_agents_and_is_reworded_for_people(built, stored, shown):
    assert built == stored
    assert f"\n{stored}\n" in build_note("", [], "make check", built)
    assert shown in explain_goal_failure(stored)


@pytest.mark.parametrize(
    ("change", "first_sentence"),
    [
        ({"lasting_cause": MACHINE}, "because of the machine"),
        ({"lasting_cause": UNCOUNTED_FILES}, "changes that it ignores"),
        ({"number": 2}, "limit of 2 rounds"),
        ({"has_changed": False}, "changed nothing"),
        ({}, "No valid follow-up"),
        ({"has_next_tasks": True, "is_budget_spent": True}, "budget is used up"),
    ],
)
def test_a_stopped_goal_says_why_and_then_what_was_found(change, first_sentence):
    stop, _, finding = decide_goal(replace(FAILED, **change)).reason.partition(". ")
    assert first_sentence in stop
    assert "the answer was yes" in finding
    assert finding.endswith("These tests fail: test_total.")


def test_status_shows_the_whole_reason_and_the_end_of_the_output():
    goal = GoalStatus(
        task="3fa2b1c0",
        title="Sell jam",
        state="stopped",
        round=2,
        rounds_max=2,
        tasks=1,
        done=1,
        limit="rounds",
        reason="A long reason. " * 40 + "Its end.",
        output="\n".join(f"line {number}" for number in range(20)),
    )
    lines = list(format_goals([goal]))
    assert f"  {goal.reason}" in lines
    assert [line for line in lines if line.startswith("  | ")] == [
        f"  | line {number}" for number in range(15, 20)
    ]
    assert sum("`waggle task edit 3fa2b1c0" in line for line in lines) == 3
