"""Run the tests on the base, store the results, and compare a candidate's test runs with them.

The baseline shows how much reporting each command tolerates, which failures are new, and which
test cases have to run for a candidate's run to be valid.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from collections.abc import Set as AbstractSet

import msgspec
from msgspec import Struct, field

from waggle.base.utils.files import read_cache_file, remove_if_present, write_private_file
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_count, format_test_names
from waggle.core.log.space import LocalSpace
from waggle.testrunner.runs import reporting, results
from waggle.testrunner.runs.command_results import OUTPUT_LINES_MAX
from waggle.testrunner.runs.reads import FileReads
from waggle.testrunner.runs.reporting import ReportingMode
from waggle.testrunner.runs.results import TestComparison, TestResults
from waggle.testrunner.runs.runner import (
    INVALID_RUN_STATUS,
    TestEnvironment,
    TestPlan,
    TestRun,
    append_log_message,
    parse_run_output,
    run_tests,
)
from waggle.testrunner.suites.suite_run import CommandResult, build_suite_run, explain_invalid_run

BASELINE_FILE = "rehearsed"
_FORMAT = 4
"""Earlier formats name or count tests differently, or do not rule out flaky or incomplete runs."""


class BaselineRun(Struct, frozen=True, kw_only=True):
    """The result of a test command on the base."""

    exit: int
    reporting_mode: ReportingMode = field(name="way")
    results: TestResults | None
    found_no_tests: bool = field(default=False, name="idle")
    """Whether its runner found no test to run."""
    reads: FileReads | None = None
    flaky: tuple[str, ...] = ()
    failed_again: tuple[str, ...] = ()
    passed_alone: tuple[str, ...] = ()
    timed_out: bool = False
    interruption: str = ""
    format: int = 1
    env_key: tuple[str, ...] = ()
    """The `[env]` table of a race, whose notes are named after its task."""

    def to_command_result(self) -> CommandResult:
        """Return this result as verdicts use it."""
        return CommandResult(
            exit=self.exit,
            results=self.results or TestResults(),
            timed_out=self.timed_out,
            reporting_mode=self.reporting_mode,
            reads=(self.reads,),
            flaky=self.flaky,
            failed_again=self.failed_again,
            passed_alone=self.passed_alone,
            interruption=self.interruption,
        )


def to_command_result(test_run: TestRun) -> CommandResult:
    """Return `test_run` as verdicts use it."""
    return CommandResult(
        exit=test_run.ended.exit,
        results=test_run.results or TestResults(),
        timed_out=test_run.ended.timed_out,
        reporting_mode=test_run.reporting_mode,
        reads=(test_run.reads,),
        flaky=test_run.flaky,
        failed_again=test_run.failed_again,
        passed_alone=test_run.passed_alone,
        interruption=test_run.interruption,
        repeated_after=test_run.repeated_after,
    )


async def run_baseline(
    env: TestEnvironment,
    plan: TestPlan,
    directory: str,
    logs: str,
    on_command_start: Callable[[str], None] = lambda _command: None,
) -> list[TestRun]:
    """Run the tests on the base, each command with as much reporting as it tolerates."""
    first_runs = await run_tests(env, plan, directory, logs, on_command_start)
    test_runs = {test_run.command: test_run for test_run in first_runs}
    while reduced_modes := {
        test_run.command: mode
        for test_run in test_runs.values()
        if (mode := _choose_fallback_reporting_mode(test_run))
    }:
        plan = msgspec.structs.replace(
            plan, tests=tuple(reduced_modes), reporting_modes=reduced_modes
        )
        logs = f"{logs}-again"
        reruns = await run_tests(env, plan, directory, logs)
        test_runs.update({test_run.command: test_run for test_run in reruns})
    return [_choose_evidence(first, test_runs[first.command]) for first in first_runs]


def _choose_evidence(first: TestRun, last: TestRun) -> TestRun:
    """Return the `last` run of a command, unless it only hides that the `first` did not finish."""
    if not (first.results and first.results.incomplete) or last.ended.exit:
        return last
    has_summary = last.results is not None and last.results.tests > 0  # a runner prints that last
    return last if has_summary else first


def _choose_fallback_reporting_mode(test_run: TestRun) -> ReportingMode | None:
    """Return the next reporting mode to try if the command did not tolerate the current one."""
    if test_run.results and test_run.results.refusal:  # perhaps too many tests to report
        is_bare = test_run.reporting_mode == reporting.WITHOUT_REPORTERS
        return None if is_bare else reporting.WITHOUT_REPORTERS
    if test_run.results and test_run.results.canaries_ok is False:
        return (
            reporting.WITHOUT_CANARIES
            if test_run.reporting_mode == reporting.WITH_CANARIES
            else None
        )
    has_outcomes = test_run.results is not None and test_run.results.outcomes
    if test_run.reporting_mode == reporting.WITHOUT_REPORTERS or has_outcomes:
        return None
    if test_run.exited_with_zero:  # the reporter may have made the runner exit
        return reporting.WITHOUT_REPORTERS if test_run.reporter_started else None
    return (
        reporting.WITHOUT_REPORTERS
        if reporting.mentions_reporter(read_last_lines(test_run.log, OUTPUT_LINES_MAX))
        else None
    )


def mark_failed_if_invalid(base: BaselineRun | None, test_run: TestRun) -> TestRun:
    """Mark a run as failed if its command exited with 0 but its test cases contradict that."""
    reason = _explain_invalid_run(base, test_run) if base else None
    if reason is None:
        return test_run
    append_log_message(test_run, reason)
    process_end = msgspec.structs.replace(
        test_run.ended, exit=test_run.ended.exit or INVALID_RUN_STATUS
    )
    return msgspec.structs.replace(test_run, ended=process_end)


def mark_passed_if_excused(
    base: BaselineRun | None, test_run: TestRun, result: CommandResult, excused: AbstractSet[str]
) -> TestRun:
    """Mark a run with `result` as passed if it is valid, and fails only what is `excused`."""
    if base is None or not result.exit:
        return test_run
    before = build_suite_run({test_run.command: base.to_command_result()})
    after = build_suite_run({test_run.command: result})
    if not after.failing <= excused & before.failing or explain_invalid_run(before, after):
        return test_run
    comparison = results.compare_results(base.results or TestResults(), test_run.results)
    if comparison.is_invalid or comparison.breaks:  # such as a test that no longer runs
        return test_run
    names = format_test_names(sorted(after.failing), len(after.failing))
    append_log_message(test_run, f"ignoring known failures: {names}")
    return msgspec.structs.replace(test_run, ended=msgspec.structs.replace(test_run.ended, exit=0))


def _explain_invalid_run(base: BaselineRun, test_run: TestRun) -> str | None:
    """Return why the run proves nothing, or None if it is valid."""
    actual, passed = test_run.results, not test_run.ended.exit
    comparison = results.compare_results(base.results, actual) if base.results else TestComparison()
    if comparison.is_invalid and (passed or (actual and actual.canaries_ok is False)):
        return (
            "invalid run: the extra tests that waggle adds to detect a rigged test runner did not "
            "run or had the wrong outcome"
        )
    if passed and comparison.missing:
        missing = format_count(comparison.missing, "test")
        return f"invalid run: {missing} that ran on the base did not run"
    if passed and actual and actual.outcomes and actual.fails and (base.exit or comparison.breaks):
        failed = format_count(actual.fails, "test")
        return f"invalid run: {failed} failed although the command exited with 0"
    return None


def save_baseline(
    space: LocalSpace, task: str, test_runs: Iterable[TestRun], env_key: tuple[str, ...] = ()
) -> None:
    """Store the results on the base, to compare candidates with."""
    baseline = {
        test_run.command: BaselineRun(
            exit=test_run.ended.exit,
            reporting_mode=test_run.reporting_mode,
            results=test_run.results,
            found_no_tests=parse_run_output(test_run).found_no_tests,
            reads=test_run.reads,
            flaky=test_run.flaky,
            failed_again=test_run.failed_again,
            passed_alone=test_run.passed_alone,
            timed_out=test_run.ended.timed_out,
            interruption=test_run.interruption,
            format=_FORMAT,
            env_key=env_key,
        )
        for test_run in test_runs
    }
    write_private_file(
        space.get_run_path(task, BASELINE_FILE), msgspec.json.encode(baseline).decode()
    )


def is_baseline_empty(space: LocalSpace, task: str) -> bool:
    """Return whether none of the task's commands found a test to run on the base."""
    baseline = load_baseline(space, task).values()
    return bool(baseline) and all(base.found_no_tests for base in baseline)


def has_baseline(space: LocalSpace, task: str) -> bool:
    """Return whether the tests have run on the base. No agent starts before that."""
    return os.path.exists(space.get_run_path(task, BASELINE_FILE))


def load_current_baseline(
    space: LocalSpace, task: str, env_key: tuple[str, ...]
) -> dict[str, BaselineRun]:
    """Return the stored results that this version can compare candidates with."""
    stored = load_baseline(space, task)
    return {
        command: result
        for command, result in stored.items()
        if result.format == _FORMAT and result.env_key == env_key
    }


def discard_baseline(space: LocalSpace, task: str) -> None:
    """Delete the stored baseline, so that it is run again after the tests have changed."""
    remove_if_present(space.get_run_path(task, BASELINE_FILE))


def load_baseline(space: LocalSpace, task: str) -> dict[str, BaselineRun]:
    """Return the result of each test command on the base."""
    return read_cache_file(space.get_run_path(task, BASELINE_FILE), dict[str, BaselineRun]) or {}
