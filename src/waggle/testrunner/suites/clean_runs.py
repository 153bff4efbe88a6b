"""Decide whether a tree is tested with its setup alone, without the user's ignored code.

Code that the user generated earlier would hide a breaking change to its schema. So the queue tests
every tree without it, if the target shows that the setup is enough. A race, and a queue that could
not start that way, do so only for trees that land and for verdicts that such code puts in doubt.
"""

from __future__ import annotations

import asyncio
import weakref

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_test_names
from waggle.testrunner.setup.environments import SetupError
from waggle.testrunner.suites.command_order import add_earlier_builds
from waggle.testrunner.suites.suite_run import (
    SuiteRun,
    explain_interruption,
    find_broken_or_missing_tests,
    format_command_as_test_name,
)
from waggle.testrunner.suites.suite_runner import SuiteRunner

RETRY_DELAY_MS = 3_600_000
"""How long a suite does without clean runs after one was impossible, for example while offline."""
NAMES_MAX = 3
_RETRY_TIMES_MS = weakref.WeakKeyDictionary[SuiteRunner, int]()


async def wants_clean_run(runner: SuiteRunner, commit: str) -> bool:
    """Return whether `runner` uses ignored code that a setup of `commit` may replace.

    This runs nothing.
    """
    environments = runner.environments
    if runner.is_clean or not runner.commands:
        return False
    if environments.base_env.now_ms() < _RETRY_TIMES_MS.get(runner, 0):
        return False
    return await asyncio.to_thread(environments.can_replace_ignored_code, commit)


async def choose_environment(runner: SuiteRunner, target: str, previous: SuiteRun | None) -> None:
    """Let `runner` do without ignored code if `target` allows that. Raises SetupError.

    `previous` is the result on the last target, or None if this is the first.
    """
    if previous is None:
        if runner.runs_once or not await wants_clean_run(runner, target):
            return
    elif not runner.is_clean:
        return  # runs with ignored code may be under way, and must not pass for clean ones
    elif await _has_no_new_gap(runner, target, previous):
        return
    runner.is_clean = False
    await runner.require_working_services(target)
    if obstacle := await _find_obstacle(runner, target, target):
        await runner.environments.prepare(target)  # the setup may fail with ignored code too
        _warn_of_ignored_code(runner, obstacle)
    else:
        runner.adopt_clean_runner()


async def find_clean_runner(runner: SuiteRunner, target: str, commit: str) -> SuiteRunner | None:
    """Return the runner that tests `commit` without ignored code, or None if `runner` has to do."""
    if not (await wants_clean_run(runner, target) and await wants_clean_run(runner, commit)):
        return None
    if obstacle := await _find_obstacle(runner, target, commit):
        _warn_of_ignored_code(runner, obstacle)
        return None
    runner.prefers_clean_results = True
    return runner.get_clean_runner()


async def _has_no_new_gap(runner: SuiteRunner, target: str, previous: SuiteRun) -> bool:
    try:
        tested = await runner.run_baseline(target)
    except SetupError:  # the comparison with the ignored code reports it
        return False
    return _list_gaps(tested.suite) <= _list_gaps(previous)


async def _find_obstacle(runner: SuiteRunner, target: str, commit: str) -> str:
    """Return why `commit` cannot be tested with its setup alone, or "" if it can.

    That requires `target` to do as well with the setup alone as it does with `runner`.
    """
    clean = runner.get_clean_runner()
    try:
        obstacle = await _compare_on_target(runner, clean, target)
        if not obstacle:
            await _require_usable_machine(clean, commit)
    except SetupError as error:
        return f"{error.summary} (see {error.log})"
    except WaggleError as error:  # for example, a service needs the ignored code
        return error.message
    return obstacle


def _warn_of_ignored_code(runner: SuiteRunner, obstacle: str) -> None:
    """Report the `obstacle` to clean runs, and attempt none for a while."""
    env = runner.environments.base_env
    _RETRY_TIMES_MS[runner] = env.now_ms() + RETRY_DELAY_MS
    env.warn(
        "waggle tests changes with the git-ignored code from your checkout, such as installed "
        "packages and generated files. That code can be out of date, so the tests can miss a "
        f"bug. waggle tried to test without it, but {obstacle}. To fix that, make `setup` in "
        ".waggle.toml install and generate everything that the tests need, and commit the file."
    )


def _list_gaps(suite: SuiteRun) -> set[str]:
    """Return what fails or does not run in `suite`, as it might for lack of a package."""
    gaps = {*suite.failing, *suite.not_run}
    for command, result in suite.commands.items():
        gaps.update(result.results.list_skipped())
        if count := result.results.unnamed_skips:
            gaps.add(f"{command}: {count}")
    return gaps


async def _has_only_usual_gaps(runner: SuiteRunner, target: str, clean: SuiteRun) -> bool:
    """Return whether the run `clean` passes, and `runner` omits the same tests on `target`."""
    gaps = _list_gaps(clean)
    if not gaps:
        return True
    if clean.failing or any(result.results.unnamed_skips for result in clean.commands.values()):
        return False
    omitting = [command for command in clean.commands if _list_gaps(clean.select_command(command))]
    usual = await runner.run_tests_with_modified_files(
        target, "base", only_tests=sorted(gaps), commands=add_earlier_builds(omitting, [clean])
    )
    return not usual.suite.failing and gaps <= _list_gaps(usual.suite)


async def _compare_on_target(runner: SuiteRunner, clean: SuiteRunner, target: str) -> str:
    """Return why `target` does not pass with `clean`, or "" if it does."""
    known = runner.find_cached_result(target)  # before a clean result can replace it
    suite = (await clean.run_baseline(target)).suite
    if known is None and await _has_only_usual_gaps(runner, target, suite):
        return ""  # nothing hints at a missing package, so a second baseline would buy nothing
    usual = (known or await runner.run_baseline(target)).suite
    # A command or file that fails in both runs may do so for different reasons.
    failing = suite.failing - usual.failing_cases
    lost = {name for name in failing if not runner.settings.excuses.is_listed(name)}
    lost |= find_broken_or_missing_tests(usual, suite)
    for command, result in suite.commands.items():
        if result.results.unnamed_skips > usual.commands[command].results.unnamed_skips:
            lost.add(format_command_as_test_name(command))
    if not lost:
        return ""
    clean.forget_result(target)
    if interruption := explain_interruption(suite):
        return f"{interruption}, which can also be due to this machine's memory or disk space"
    return (
        "these tests then did not pass, even before any change: "
        f"{format_test_names(sorted(lost), NAMES_MAX)}"
    )


async def _require_usable_machine(clean: SuiteRunner, commit: str) -> None:
    """Raise `SetupError` if the setup of `commit` fails through no fault of its own."""
    try:
        if not clean.find_cached_result(commit):
            await clean.environments.prepare(commit)
    except SetupError as error:
        if error.is_machine_fault:
            raise
