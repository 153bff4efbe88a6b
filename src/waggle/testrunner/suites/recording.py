"""Record test runs in the log as checks."""

from __future__ import annotations

import platform
import sys
from collections.abc import Sequence

from waggle.base.utils.process import hash_file
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.votes.checks import FAILING_MAX, Check
from waggle.testrunner.changes import checkout
from waggle.testrunner.changes.checkout import TestCommit
from waggle.testrunner.runs import case_store, results
from waggle.testrunner.runs.results import TestComparison, TestResults
from waggle.testrunner.runs.runner import INVALID_RUN_STATUS, TestRun
from waggle.testrunner.suites.baselines import load_baseline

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


def record_extra_check(
    space: LocalSpace,
    candidate: str,
    environment: str,
    test_run: TestRun | None,
    failing_tests: Sequence[str],
) -> None:
    """Record a check besides the task's tests, such as that with mutated tests.

    `failing_tests` count against the candidate. `test_run` is None if nothing had to run.
    """
    names = [name for name in failing_tests if not space.scan_for_secrets(name, place="name")]
    body = Check(
        candidate=candidate,
        command=test_run.command if test_run else environment,
        environment=environment,
        exit=INVALID_RUN_STATUS if failing_tests else 0,
        duration_ms=test_run.ended.duration_ms if test_run else 0,
        digest=hash_file(test_run.log) if test_run else None,
        exam=True,
        failing=tuple(names[:FAILING_MAX]),
    )
    space.append(Draft(body=body), CHECKER)


def _describe_platform() -> str:
    system, machine = platform.system().lower(), platform.machine().lower()
    return f"{system}-{machine}-py{sys.version_info.major}.{sys.version_info.minor}"
