"""Record test runs in the log as checks."""

from __future__ import annotations

import platform
import sys

from waggle.log.entry import Agent
from waggle.ranking.checks import FAILING_MAX, Check
from waggle.space import Draft, LocalSpace
from waggle.store.journal import Written
from waggle.testrunner import case_store, checkout, results
from waggle.testrunner.baselines import load_baseline
from waggle.testrunner.checkout import TestCommit
from waggle.testrunner.results import TestComparison, TestResults
from waggle.testrunner.runner import (
    TestRun,
)
from waggle.utils.process import hash_file

CHECKER = Agent(name="waggle-race")
"""The agent that records a race's checks. It is not an author, so its checks are trusted."""


def record_check(
    space: LocalSpace,
    task: str,
    candidate: str,
    test_run: TestRun,
    *,
    by: Agent = CHECKER,
    key: str | None = None,
    is_task_test: bool = True,
    hidden_label: str | None = None,
) -> Written:
    """Record the outcome of one test command as a check. Its output stays on this device.

    `is_task_test` is whether the command is one of the task's own tests. Hidden tests are recorded
    with counts only, under `hidden_label`.
    """
    digest = hash_file(test_run.log)
    actual, base = test_run.results, load_baseline(space, task).get(test_run.command)
    comparison = (
        results.compare_results(base.results, actual) if base and base.results else TestComparison()
    )
    if actual and actual.outcomes and is_task_test:
        before = base.results if base and base.results else TestResults()
        case_store.save_outcomes(
            space, candidate, task, test_run.command, before, actual, is_hidden=bool(hidden_label)
        )
    names = actual.failing[:FAILING_MAX] if actual and not hidden_label else ()
    test_commit = test_run.test_commit or TestCommit(commit="")
    body = Check(
        candidate=candidate,
        command=hidden_label or test_run.command,
        environment=_describe_platform(),
        exit=test_run.ended.exit,
        duration_ms=test_run.ended.duration_ms,
        digest=None if hidden_label else digest,
        exam=is_task_test,
        tests=actual.tests if actual else None,
        fails=actual.fails if actual else 0,
        failing=tuple(name for name in names if not space.scan_for_secrets(name, place="name")),
        mends=comparison.fixed,
        breaks=comparison.breaks,
        breaks_edited=min(
            comparison.breaks,
            checkout.count_tests_in_files(comparison.broken, test_commit.edited_tests),
        ),
        taken_back=checkout.truncate_paths_for_check(test_commit.reverted),
        edited_tests=checkout.truncate_paths_for_check(test_commit.edited_tests),
    )
    return space.append(Draft(body=body, key=key), by)


def _describe_platform() -> str:
    system, machine = platform.system().lower(), platform.machine().lower()
    return f"{system}-{machine}-py{sys.version_info.major}.{sys.version_info.minor}"
