"""Runs the test of a goal from the log, for a worker or for `land`."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.workqueue.goals.goal_test import GoalTester
from waggle.workqueue.goals.results import find_harness_commit
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.integration.goal_chains import Goal
from waggle.workqueue.records.goals import GoalRun


def build_tester(tests: QueueTests, goal: Goal, base: str) -> GoalTester:
    """Return the tester of `goal`, whose test's files are in `base`, with the queue's settings."""
    test = goal.test_terms
    assert test is not None  # noqa: S101 - only a goal with a test has a due run
    return GoalTester(tests.build_runner((test.command,)), test, base)


async def run_goal_test(tests: QueueTests, goal: Goal, commit: str) -> GoalRun:
    """Return the record of a run of the test of `goal` on the work in `commit`."""
    base = find_harness_commit(tests.runner.space, goal, commit)
    run = await build_tester(tests, goal, base).run_on_work(commit)
    return replace(run, question=goal.first_question)


async def run_met_goal_test(tests: QueueTests, goal: Goal, commit: str) -> GoalRun:
    """Do the same for a commit of the branch. Raise `environment` if no change is to blame."""
    run = await run_goal_test(tests, goal, commit)
    if run.machine_sign:
        raise WaggleError(
            "environment",
            f"waggle cannot tell whether the goal {shorten_id(goal.question)}, which was already "
            "met, is still met with the latest changes. Its test fails on this device, and the "
            f"cause seems to be the machine: {run.machine_sign}",
            "Provide what the test needs, and then run the command again. "
            f"{describe_waiver(goal.question)}",
        )
    return run


def describe_waiver(question: str) -> str:
    """Return how a person lets changes land that the met goal with `question` objects to."""
    name = shorten_id(question)
    return (
        "To replace the goal's test with the version in your last commit, run `waggle task edit "
        f"{name} --goal-test CMD`. To close the goal and let changes land without its test, run "
        f"`waggle task done {name}`."
    )
