"""Test the commit that agents start from, and decide whether its tests can judge a change."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping
from collections.abc import Set as AbstractSet

import msgspec
from msgspec import Struct

from waggle.base.errors import FailedError, WaggleError
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_count, format_test_names, sanitize_line
from waggle.core.votes.stored_reasons import explain_caveat
from waggle.testrunner.discovery.check_trace import explain_early_stop
from waggle.testrunner.ecosystems.base import Blocker
from waggle.testrunner.ecosystems.inspection.runners import is_static_check
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.environment_errors import UnexplainedFailure, explain_options
from waggle.testrunner.runs.missing_files import describe_hidden_dependencies
from waggle.testrunner.runs.protections import list_missing_protections
from waggle.testrunner.runs.runner import TestRun
from waggle.testrunner.setup.environments import SetupError
from waggle.testrunner.suites import machine_failures, pass_history, visibility
from waggle.testrunner.suites.excuses import format_known_failures
from waggle.testrunner.suites.suite_run import (
    SuiteRun,
    explain_unfinished_run,
    find_excusable_failures,
    find_known_failures,
    find_race_excuses,
    format_command_as_test_name,
)
from waggle.testrunner.suites.suite_runner import SuiteRunner, TestedTree

NAMES_MAX = 3
"""The most tests that a warning names."""
_FINISH_HINT = (
    "Fix or skip the test that ends the run. If the runner stops at the first failure, make it go "
    "on: remove an option such as -x or --bail, or add --no-fail-fast."
)


class BaselineProblemError(FailedError):
    """Why a baseline can judge no change. It is the cause of the error that stops a race or worker.

    Its message says nothing about agents, so it also suits a command that only verifies settings.
    """

    def __init__(self, message: str, next_step: str) -> None:
        super().__init__("failed", message, next_step)


class CheckedBaseline(Struct, frozen=True, kw_only=True):
    """A baseline with which agents may start."""

    tested: TestedTree
    warnings: tuple[str, ...] = ()
    unexcused: frozenset[str] = frozenset()
    """The named failures that may be the fault of the set-up. A change that keeps one is held."""
    start_error: str = ""
    """Describes the commands that start no test for an unknown reason, and never passed here."""


async def check_baseline(
    suite_runner: SuiteRunner,
    commit: str,
    *,
    excuses_failures: bool,
    is_branch_only: bool = False,
) -> CheckedBaseline:
    """Test `commit`, and raise `environment` if no candidate could be judged on this machine.

    `excuses_failures` is true in the queue, where candidates may keep the baseline's failures. In a
    race they may keep only known failures, because fixing the others is usually the task.
    `is_branch_only` is true for the slow tests, which judge no single candidate. Raises SetupError.
    """
    environments = suite_runner.environments
    await suite_runner.require_working_services(commit)
    tested = await suite_runner.run_baseline(commit)
    hidden = await asyncio.to_thread(_describe_withheld, suite_runner, commit)
    warnings = [hidden] if tested.suite.failing else []
    has_sign = dict.fromkeys(tested.suite.commands, False)
    diagnose = _diagnose_for_queue if excuses_failures else _diagnose_for_race
    for test_run in tested.test_runs:
        blocker = await diagnose(suite_runner, commit, tested, test_run)
        if blocker and blocker.is_fatal and excuses_failures:
            if await asyncio.to_thread(environments.force_locked_installs, commit):
                await _install_locked_dependencies(suite_runner, commit, test_run, blocker)
                return await check_baseline(
                    suite_runner, commit, excuses_failures=True, is_branch_only=is_branch_only
                )
            if isinstance(blocker, UnexplainedFailure):  # a task may be the fix
                blocker = msgspec.structs.replace(blocker, is_fatal=False)
        if blocker and blocker.is_fatal:
            suite_runner.forget_result(commit)
            override = (
                _suggest_known_failures(suite_runner, tested.suite) if excuses_failures else ""
            )
            raise _refuse_unrunnable_tests(
                "environment",
                _describe_fatal_blocker(test_run, blocker),
                f"{hidden}\n{blocker.next_step}".lstrip(),
                override,
                is_race=not excuses_failures,
            )
        is_masked = machine_failures.shows_placeholder(environments.base_env, test_run)
        is_cut_off = isinstance(blocker, machine_failures.FailedConnections)
        has_sign[test_run.command] = is_masked or is_cut_off
        if blocker:
            warnings.append(_describe_blocker(blocker, is_race=not excuses_failures))
        warnings.append(machine_failures.describe_skipped_tests(test_run))
    if not suite_runner.settings.allows_placeholder_tests:
        warnings += await _require_tests_of_checkout(
            suite_runner, commit, tested, excuses_failures=excuses_failures
        )
    warnings += await visibility.list_visibility_warnings(
        suite_runner, commit, tested.suite, is_branch_only=is_branch_only
    )
    warnings += _list_protection_warnings(suite_runner, tested.suite)
    for command in tested.suite.commands:
        pass_history.record_baseline(
            suite_runner, commit, command, tested.suite, has_machine_sign=has_sign[command]
        )
    unexcused = pass_history.find_unexcused_failures(suite_runner, commit, tested.suite)
    list_warnings = _list_excuse_warnings if excuses_failures else _list_race_warnings
    warnings += list_warnings(suite_runner, tested.suite)
    return CheckedBaseline(
        tested=tested,
        warnings=tuple(filter(None, warnings)),
        unexcused=frozenset(unexcused),
        start_error=_describe_unstarted_commands(suite_runner, tested, has_sign),
    )


def _describe_withheld(suite_runner: SuiteRunner, commit: str) -> str:
    """Return what the sandbox keeps from the tests of `commit` although the project has it."""
    sandbox = suite_runner.environments.base_env.sandbox
    parts = (describe_hidden_dependencies(sandbox, commit), sandbox.describe_masks())
    return "\n".join(filter(None, parts))


def _describe_blocker(blocker: Blocker, *, is_race: bool) -> str:
    advice = blocker.next_step if is_race else explain_options(blocker.next_step)
    return (
        f"The tests have a problem even before any change is made: {blocker.message}. While that "
        f"lasts, they may not check the agents' work properly. {advice}"
    )


def _describe_fatal_blocker(test_run: TestRun, blocker: Blocker) -> str:
    return f"{blocker.message}\n`{test_run.command}` printed:\n{read_last_lines(test_run.log)}"


def _refuse_unrunnable_tests(
    code: str, reason: str, advice: str, override: str = "", *, is_race: bool
) -> WaggleError:
    next_step = advice + override
    if is_race:
        message = f"the tests cannot run here, so no agent was started: {reason}"
        error = WaggleError(code, message, next_step)
    else:  # a landing gets here too, and so does a worker whose agents have already run
        message = f"the tests cannot run here, so waggle cannot check any change: {reason}"
        error = WaggleError(code, message, explain_options(advice) + override)
    error.__cause__ = BaselineProblemError(f"the tests cannot run here: {reason}", next_step)
    return error


async def _install_locked_dependencies(
    suite_runner: SuiteRunner, commit: str, test_run: TestRun, blocker: Blocker
) -> None:
    """Run the install that may remove `blocker`. If it fails, report `blocker` first."""
    try:
        await suite_runner.environments.prepare(commit)
    except SetupError as error:
        hidden = describe_hidden_dependencies(suite_runner.environments.base_env.sandbox, commit)
        raise _refuse_unrunnable_tests(  # noqa: B904 - its cause quotes `error`
            "failed",
            f"{_describe_fatal_blocker(test_run, blocker)}\n"
            f"waggle then tried to install the locked dependencies, but {error.message}",
            f"{hidden}\n{blocker.next_step}\n"
            f"If the tests need that install: {error.next_step}".lstrip(),
            is_race=False,
        )


def _describe_unstarted_commands(
    suite_runner: SuiteRunner, tested: TestedTree, has_machine_sign: Mapping[str, bool]
) -> str:
    """Quote the error of each command whose settings may be wrong.

    It starts no test, has never passed here, and nothing shows that the project's code is at fault.
    """
    errors = []
    for test_run in tested.test_runs:
        command = test_run.command
        run = tested.suite.select_command(command)
        if run.failing_cases or all(map(suite_runner.settings.excuses.is_listed, run.failing)):
            continue
        if is_static_check(command) and tested.suite.count_tests():  # it has no tests to start
            continue
        output = runner.parse_run_output(test_run)
        if output.has_pass_or_assertion_failure or output.found_no_tests:
            continue
        if output.blames_code and not has_machine_sign[command]:  # a task may be the repair
            continue
        if not pass_history.has_ever_passed(suite_runner, command):
            errors.append(
                f"`{command}` fails on the unchanged code without reporting any test. It has "
                "never passed on this device with these settings, so the settings may be wrong. "
                f"Its output is in {test_run.log}, and includes:\n{output.quote_first_error()}"
            )
    return "\n".join(errors)


def _find_unnoticed_early_exit(test_run: TestRun) -> Blocker | None:
    """Return a blocker if `test_run` exited with 0 before its end.

    The user takes such a command for passing, so no task is likely to be the fix.
    """
    results = test_run.results
    if not (results and results.incomplete and test_run.exited_with_zero):
        return None
    name = format_command_as_test_name(test_run.command)
    return Blocker(
        message=f"{name} exited with 0 after {format_count(results.tests, 'test')}, but did not "
        f"finish: {results.incomplete}",
        next_step=_FINISH_HINT,
    )


async def _diagnose_for_queue(
    suite_runner: SuiteRunner, commit: str, tested: TestedTree, test_run: TestRun
) -> Blocker | None:
    """Return the problem of `test_run`. Whatever the machine causes is fatal, unless listed."""
    blocker = runner.find_run_blocker(suite_runner.environments.base_env, test_run)
    failing = tested.suite.select_command(test_run.command).failing
    if not failing:
        return blocker if blocker and blocker.is_fatal else None
    names = [name for name in failing if not suite_runner.settings.excuses.is_listed(name)]
    if not names:
        return None
    is_listed = format_command_as_test_name(test_run.command) not in names
    if not is_listed and (early_exit := _find_unnoticed_early_exit(test_run)):
        return early_exit
    if blocker and test_run.ended.timed_out:
        return msgspec.structs.replace(blocker, is_fatal=True)
    is_explained = not (isinstance(blocker, UnexplainedFailure) or test_run.interruption)
    if blocker and blocker.is_fatal and is_explained:
        return blocker
    sign = await machine_failures.find_machine_failure(
        suite_runner, commit, tested, test_run, names
    )
    return sign or blocker


async def _diagnose_for_race(
    suite_runner: SuiteRunner, commit: str, tested: TestedTree, test_run: TestRun
) -> Blocker | None:
    """Return the problem of `test_run`. Candidates must fix it, so a mere sign is a warning."""
    failing = tested.suite.select_command(test_run.command).failing
    names = failing - find_race_excuses(tested.suite, suite_runner.settings)
    if failing and not names:
        return None
    if early_exit := _find_unnoticed_early_exit(test_run):
        return early_exit
    blocker = runner.find_run_blocker(suite_runner.environments.base_env, test_run)
    if not names or (blocker and not test_run.interruption):
        return blocker
    sign = await machine_failures.find_machine_failure(
        suite_runner, commit, tested, test_run, names
    )
    is_fatal = bool(blocker and blocker.is_fatal)  # for example, no test ran before the kill
    return msgspec.structs.replace(sign, is_fatal=is_fatal) if sign else blocker


async def _require_tests_of_checkout(
    suite_runner: SuiteRunner, commit: str, tested: TestedTree, *, excuses_failures: bool
) -> list[str]:
    """Raise `environment`, or return a warning, if a command would let every candidate through."""
    empty = {run.command for run in tested.test_runs if runner.parse_run_output(run).found_no_tests}
    race_excuses = find_race_excuses(tested.suite, suite_runner.settings)
    commands = []
    for command, result in tested.suite.commands.items():
        may_fail = excuses_failures or tested.suite.select_command(command).failing <= race_excuses
        has_passing_tests = result.results.tests > result.results.fails
        if command not in empty and (not result.exit or (may_fail and has_passing_tests)):
            commands.append(command)
    blind = await visibility.find_blind_command(suite_runner, commit, tested.suite, commands)
    if blind and blind.is_fatal:
        suite_runner.forget_result(commit)
        problem = BaselineProblemError(blind.message, blind.next_step)
        if excuses_failures:
            message = f"waggle cannot check any change, because {blind.message}"
            raise WaggleError("environment", message, explain_options(blind.next_step)) from problem
        message = f"no agent was started, because {blind.message}"
        raise WaggleError("environment", message, blind.next_step) from problem
    return [_describe_blocker(blind, is_race=not excuses_failures)] if blind else []


def _suggest_known_failures(suite_runner: SuiteRunner, baseline: SuiteRun) -> str:
    """Return the sentence with the line that lets the queue run despite the failures."""
    excuses = suite_runner.settings.excuses
    names = sorted(name for name in baseline.failing if not excuses.is_listed(name))
    if not names:
        return ""
    return (
        "\nTo ignore these failures, and accept changes that the failing tests cannot check, "
        "commit this line to .waggle.toml on the branch where changes land: "
        f"{format_known_failures(excuses.known_failures, names)}"
    )


def _list_protection_warnings(suite_runner: SuiteRunner, baseline: SuiteRun) -> list[str]:
    """Return a sentence for each protection that is off for a command of `baseline`."""
    exempt = visibility.find_exempt_commands(suite_runner, baseline)
    warnings = []
    for command, result in baseline.commands.items():
        if command in exempt:  # a drafting agent may have declared that
            warnings.append(
                f"waggle does not check that `{sanitize_line(command)}` tests the changed code, "
                "because .waggle.toml sets `reads_source = false` for it. Only its exit status "
                "and output count. If the command is meant to test your code, remove that "
                "setting, and commit the file."
            )
        else:
            caveats = list_missing_protections(command, result.reporting_mode, result.results)
            warnings += map(explain_caveat, caveats)
    return warnings


def _list_race_warnings(suite_runner: SuiteRunner, baseline: SuiteRun) -> list[str]:
    """Return which of the known failures of `baseline` a race excuses, and which it does not."""
    excused = find_race_excuses(baseline, suite_runner.settings)
    required = find_known_failures(baseline, suite_runner.settings.excuses) - excused
    warnings = []
    if excused:
        names = format_test_names(sorted(excused), NAMES_MAX)
        warnings.append(
            f"A candidate can pass this race without fixing {names}, because `known_failures` in "
            ".waggle.toml lists that as already failing. To require a fix, remove it from that "
            "list, commit the file, and start a new race."
        )
    if required:
        warnings.append(
            "No candidate can pass this race unless it fixes "
            f"{format_test_names(sorted(required), NAMES_MAX)}, although `known_failures` in "
            ".waggle.toml lists that as already failing. A race ignores such a failure only in a "
            "command from `tests` in .waggle.toml, and only if at least one other test passes. "
            "If fixing it is not the task, race with a --test command that leaves it out."
        )
    is_expected = suite_runner.settings.excuses.is_expected
    if expected := sorted(filter(is_expected, baseline.failing - excused)):
        warnings.append(
            "No candidate can pass this race unless it fixes "
            f"{format_test_names(expected, NAMES_MAX)}, which fails because a goal has not been "
            "met yet. If that is not this race's task, stop the race and queue the task with "
            "`waggle task add`, or race with a --test command that leaves that out."
        )
    return warnings + _list_skipped_step_warnings(suite_runner, baseline, excused)


def _list_excuse_warnings(suite_runner: SuiteRunner, baseline: SuiteRun) -> list[str]:
    """Return what the user has to know about the failures that are, or are not, excused."""
    excused = find_excusable_failures(baseline, suite_runner.settings.excuses)
    warnings = []
    if unexcused := sorted(baseline.failing_cases - excused):
        warnings.append(
            "This worker will accept a change only if it also fixes "
            f"{format_count(len(unexcused), 'test')} that already failed before any change: "
            f"{format_test_names(unexcused, NAMES_MAX)}. A worker on an invited device ignores "
            "only the failures that `known_failures` in .waggle.toml lists. To ignore these, add "
            "them to that list, and commit and push the file."
        )
    warnings += _list_unfinished_commands(suite_runner, baseline)
    for command in baseline.incomplete_commands:  # those are known to skip tests
        excused -= baseline.select_command(command).failing
    return warnings + _list_skipped_step_warnings(suite_runner, baseline, excused)


def _list_unfinished_commands(suite_runner: SuiteRunner, baseline: SuiteRun) -> list[str]:
    """Return a warning for each command that did not reach its end in `baseline`."""
    warnings = []
    for command in baseline.incomplete_commands:
        name = format_command_as_test_name(command)
        cause = explain_unfinished_run(baseline, [name])
        if suite_runner.settings.excuses.is_listed(name):
            effect = (
                "Changes can still land, because `known_failures` in .waggle.toml lists that "
                "command, but the tests that it does not reach check nothing."
            )
        else:
            effect = f"A change is accepted only if that command finishes. {_FINISH_HINT}"
            effect += _suggest_known_failures(suite_runner, baseline.select_command(command))
        warnings.append(f"Even before any change is made, {cause}. {effect}")
    return warnings


def list_skipped_steps(
    suite_runner: SuiteRunner, run: SuiteRun, excused: AbstractSet[str]
) -> list[str]:
    """Return a sentence for each command that an `excused` failure may have cut short in `run`."""
    env = suite_runner.environments.base_env
    project = Project(env.repository.work_tree or os.devnull, env.environ)
    commands = (name for name in run.commands if excused & run.select_command(name).failing)
    return [sentence for name in commands if (sentence := explain_early_stop(project, name))]


def _list_skipped_step_warnings(
    suite_runner: SuiteRunner, run: SuiteRun, excused: AbstractSet[str]
) -> list[str]:
    return list(map(explain_caveat, list_skipped_steps(suite_runner, run, excused)))
