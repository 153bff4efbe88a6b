"""Perform the reruns that the rules in flaky.py ask for, and record their result as one run."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from waggle.base.utils.text import format_test_names
from waggle.testrunner.runs.runner import TestRun, append_log_message
from waggle.testrunner.suites import flaky
from waggle.testrunner.suites.baselines import to_command_result
from waggle.testrunner.suites.suite_run import CommandResult, build_suite_run


async def confirm_run(
    first: TestRun,
    run_again: Callable[[tuple[str, ...]], Awaitable[TestRun]],
    expectation: flaky.Expectation,
) -> TestRun:
    """Return `first` without its flaky failures. `run_again` runs the named tests, or all."""
    all_runs = [first]
    full_runs = [first]

    async def rerun(only_tests: tuple[str, ...]) -> CommandResult:
        # An interruption that has outlasted its repeats would outlast those of each further rerun.
        if not all_runs[-1].interruption:
            all_runs.append(await run_again(only_tests))
        if not only_tests:
            full_runs.append(all_runs[-1])
        return to_command_result(all_runs[-1])

    result = await flaky.confirm_failures(to_command_result(first), rerun, expectation)
    interruption = all_runs[-1].interruption
    if interruption:  # the failures are neither confirmed nor excused
        return replace(first, interruption=interruption)
    shown = full_runs[1] if result.has_flaky_exit else first
    names = build_suite_run({first.command: result}).flaky
    if names:
        listed = format_test_names(sorted(names), len(names))
        append_log_message(shown, f"these failed, and then passed: {listed}")
    if result.passed_alone:
        listed = format_test_names(result.passed_alone, len(result.passed_alone))
        append_log_message(shown, f"these pass alone, but not with the others: {listed}")
    return replace(
        shown,
        ended=replace(shown.ended, exit=result.exit),
        results=result.results if shown.results else None,
        flaky=tuple(sorted(names)),
        failed_again=result.failed_again,
        passed_alone=result.passed_alone,
        repeated_after=next((run.repeated_after for run in all_runs if run.repeated_after), ""),
    )
