"""Which runs of a goal's test are a pass."""

from __future__ import annotations

import pytest

from waggle.testrunner.runs.results import TestResults as Results
from waggle.testrunner.suites.suite_run import CommandResult, build_suite_run
from waggle.workqueue.goals.goal_test import explain_failure


@pytest.mark.parametrize(
    ("fields", "outcomes", "failure"),
    [
        ({}, {}, ""),
        ({}, {"a": "passed", "b": "skipped"}, ""),
        ({"exit": 2}, {"a": "passed"}, "it exited with 2"),
        ({}, {"a": "failed"}, "failing: a"),
        ({}, {"a": "skipped"}, "all its tests were skipped"),
        ({"timed_out": True}, {"a": "passed"}, "it ran out of time"),
        ({"has_flaky_exit": True}, {}, "it failed before it passed: `check`"),
        ({"flaky": ("a",)}, {"a": "passed"}, "it failed before it passed: a"),
    ],
)
def test_only_a_complete_run_without_any_failure_passes(fields, outcomes, failure):
    result = CommandResult(**{"exit": 0, **fields}, results=Results(outcomes=outcomes))
    assert explain_failure(build_suite_run({"check": result})) == failure
