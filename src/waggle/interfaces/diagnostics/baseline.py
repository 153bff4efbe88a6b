"""Turn the baseline that `doctor` ran into findings."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_test_names
from waggle.core.votes.skipped_tests import format_skipped_files
from waggle.core.votes.stored_reasons import describe_failing_tests
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    Diagnosis,
    make_error,
    make_note,
    make_ok,
    make_warning,
)
from waggle.isolation.sandbox import withheld
from waggle.isolation.sandbox.base import Sandbox
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.ecosystems.inspection.runners import is_named_like_test, is_static_check
from waggle.testrunner.runs.output_parser import is_assertion_failure
from waggle.testrunner.runs.reads import has_source_suffix
from waggle.testrunner.runs.runner import TestRun, parse_run_output
from waggle.testrunner.suites.excuses import find_isolated_failures
from waggle.testrunner.suites.skips import find_skipped_tests
from waggle.testrunner.suites.suite_run import SuiteRun, find_excusable_failures
from waggle.workqueue.integration.branch_tests import QueueTests

CODE = "sandbox-tests"
ORDINARY_FAILURES_MAX = 3
"""More unexcused failures than this in one command suggest a wrong set-up."""
NAMES_MAX = 3
WORKER_WARNINGS_TITLE = "a worker would warn:"
_FIX_HINT = "Correct the settings or the code, then run `waggle doctor` again."


def report_baseline(tests: QueueTests, problem: WaggleError | None) -> Diagnoses:
    """Report each command, and the `problem` or the warnings with which a worker would start."""
    for runner in tests.runners:
        tested = runner.latest_baseline
        if tested is None:
            for command in runner.commands:
                next_step = "Fix the error below, and then run `waggle doctor` again."
                yield make_note(CODE, f"`{command}` did not run", next_step)
            continue
        for test_run in tested.test_runs:
            run = tested.suite.select_command(test_run.command)
            yield _report_command(tests, test_run, run)
            yield from _report_skipped_files(test_run, run)
    baselines = [runner.latest_baseline for runner in tests.runners]
    if any(tested and tested.suite.failing for tested in baselines):
        yield from _suggest_sandbox_causes(tests.test_env.sandbox)
    yield from _report_repeated_work(tests)
    if problem is not None:
        yield make_error(CODE, problem.message, problem.next_step)
    elif tests.start_error:
        message = "a worker would start no agent, because a command starts no test"
        yield make_error(
            CODE,
            message,
            "That test command fails before it runs any test, so fix it first. If a queued task "
            "is meant to fix it, run `waggle work --allow-failing-target`.",
        )
    elif warnings := tests.list_baseline_warnings():
        yield make_warning(CODE, WORKER_WARNINGS_TITLE, "\n".join(warnings))


def _report_repeated_work(tests: QueueTests) -> Diagnoses:
    """Say why a change would need more test runs or setups than it does in most projects."""
    if cost := tests.describe_full_runs():
        yield make_note(
            CODE,
            cost,
            "To save time, waggle can run single test files instead, but only those of Python "
            "and JavaScript. You do not need to do anything.",
        )
    if tests.onto and (reason := tests.runner.environments.explain_repeated_setups(tests.onto)):
        yield make_note(
            CODE,
            reason,
            "That takes time, but it keeps the tests from using outdated code. You do not need to "
            "do anything.",
        )


def check_any_test_ran(tests: QueueTests, commit: str) -> Diagnoses:
    """Fail if `commit` has test files, and its commands pass without running a test.

    An unknown program may run tests without reporting them, so it proves nothing by itself.
    """
    runs: list[TestRun] = []
    for runner in tests.runners:
        tested = runner.latest_baseline
        if tested is None or tested.suite.failing or tested.suite.count_tests():
            return
        runs += tested.test_runs
    has_idle_runner = any(parse_run_output(run).uses_test_runner for run in runs)
    declared = tests.runner.settings.non_source_commands
    has_only_checkers = all(is_static_check(run.command) or run.command in declared for run in runs)
    if not (has_idle_runner or has_only_checkers):
        return
    paths = CommitFiles(tests.test_env.repository, commit).entries
    test_files = sorted(
        path for path in paths if has_source_suffix(path) and is_named_like_test(path)
    )
    if test_files and not tests.runner.settings.allows_placeholder_tests:
        yield make_error(
            CODE,
            "no command reported a test, although the project has "
            f"{format_test_names(test_files, NAMES_MAX)}",
            "Put a command that runs them into `tests` in .waggle.toml. To accept changes without "
            "them, set `placeholder_tests = true`.",
        )


def _report_command(tests: QueueTests, test_run: TestRun, run: SuiteRun) -> Diagnosis:
    status = "timed out" if test_run.ended.timed_out else f"exited with {test_run.ended.exit}"
    command = test_run.command.strip().replace("\n", "\\n")  # summaries keep only the first line
    summary = f"`{command}` {status}: {_format_counts(test_run)}\nlog: {test_run.log}"
    if not run.failing:
        return make_ok(CODE, summary)
    summary += f"\n{parse_run_output(test_run).quote_first_error()}"
    if run.failing - find_excusable_failures(run, tests.runner.settings.excuses):
        return make_error(
            CODE, summary, f"waggle accepts no change until this command passes. {_FIX_HINT}"
        )
    unexcused = run.failing & tests.unexcused
    if not unexcused:
        failing = describe_failing_tests(run.failing)
        next_step = (
            f"{failing} That does not keep waggle from accepting changes, because it ignores "
            "these failures."
        )
        return make_note(CODE, summary, next_step)
    next_step = (
        f"While these tests fail, every change to code would wait for your review. {_FIX_HINT}"
    )
    if _are_ordinary_failures(tests, test_run, run, unexcused):
        return make_warning(CODE, summary, next_step)
    return make_error(CODE, summary, next_step)


def _format_counts(test_run: TestRun) -> str:
    results = test_run.results
    if results is None:
        return "it reported no tests"
    counts = f"{max(0, results.tests - results.fails)} passed, {results.fails} failed"
    if not results.outcomes:
        if results.unnamed_skips:
            counts += f", {results.unnamed_skips} skipped"
        return f"{counts}, according to its output"
    return f"{counts}, {results.count_skipped()} skipped"


def _are_ordinary_failures(
    tests: QueueTests, test_run: TestRun, run: SuiteRun, names: frozenset[str]
) -> bool:
    """Return whether `names` are a few failed assertions in a suite that otherwise works."""
    if len(names) > ORDINARY_FAILURES_MAX or test_run.results is None:
        return False
    if test_run.results.tests <= test_run.results.fails:
        return False
    if tests.test_env.sandbox.policy.services and not names <= find_isolated_failures(run):
        return False
    messages = test_run.results.messages
    output = parse_run_output(test_run).text
    return all(is_assertion_failure(messages.get(name, output)) for name in names)


def _report_skipped_files(test_run: TestRun, run: SuiteRun) -> Diagnoses:
    """Name the test files in which nothing ran, perhaps for lack of a service or variable."""
    skipped = find_skipped_tests(run)
    if skipped is None or not skipped.files:
        return
    message = f"every test in {format_skipped_files(skipped)} was skipped"
    next_step = (
        "Skipped tests cannot catch a bad change. Provide what they need to run, or exclude them "
        "in the test command."
    )
    if test_run.failed_connections:
        yield make_error(CODE, f"{message}, and a connection failed", next_step)
    else:
        yield make_warning(CODE, message, next_step)


def _suggest_sandbox_causes(sandbox: Sandbox) -> Diagnoses:
    """Name what `sandbox` withholds although the project's files mention it."""
    if suspects := withheld.find_suspects_in_project(sandbox):
        message, next_step = withheld.format_withheld(sandbox, suspects)
        yield make_note(CODE, f"{message}, which the tests may need", next_step)
