"""Decide whether a tree is tested with its setup alone, without the user's ignored code.

Code that the user generated earlier would hide a breaking change to its schema. A clean run costs a
setup, so it is kept for the trees that land and for the verdicts that such code puts in doubt.
"""

from __future__ import annotations

import asyncio
import weakref

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_test_names
from waggle.testrunner.setup.environments import SetupError
from waggle.testrunner.suites.suite_run import find_broken_or_missing_tests
from waggle.testrunner.suites.suite_runner import SuiteRunner

RETRY_DELAY_MS = 3_600_000
"""How long a suite does without clean runs after one was impossible, for example while offline."""
NAMES_MAX = 3
_RETRY_TIMES_MS = weakref.WeakKeyDictionary[SuiteRunner, int]()


async def wants_clean_run(runner: SuiteRunner, commit: str) -> bool:
    """Return whether a setup of `commit` may replace ignored code. This runs nothing."""
    environments = runner.environments
    if not runner.commands or environments.base_env.now_ms() < _RETRY_TIMES_MS.get(runner, 0):
        return False
    return await asyncio.to_thread(environments.can_replace_ignored_code, commit)


async def find_clean_runner(runner: SuiteRunner, target: str, commit: str) -> SuiteRunner | None:
    """Return the runner that tests `commit` without ignored code, or None if `runner` has to do.

    That requires `target` to do as well with the setup alone as it does with `runner`.
    """
    if not (await wants_clean_run(runner, target) and await wants_clean_run(runner, commit)):
        return None
    clean = runner.get_clean_runner()
    try:
        obstacle = await _compare_on_target(runner, clean, target)
        if not obstacle:
            await _require_usable_machine(clean, commit)
            return clean
    except SetupError as error:
        summary = error.message.partition(":\n")[0]
        obstacle = f"{summary} (see {error.log})"
    except WaggleError as error:  # for example, a service needs the ignored code
        obstacle = error.message
    env = runner.environments.base_env
    _RETRY_TIMES_MS[runner] = env.now_ms() + RETRY_DELAY_MS
    env.warn(
        f"changes are tested with the ignored code in your checkout, because without it {obstacle}"
        ". Generated code can then be out of date. To avoid that, `setup` in .waggle.toml has to "
        "install and generate all that the tests need."
    )
    return None


async def _compare_on_target(runner: SuiteRunner, clean: SuiteRunner, target: str) -> str:
    """Return why `target` does not pass with `clean`, or "" if it does."""
    usual = (await runner.test_commit(target, "base")).suite
    suite = (await clean.run_baseline(target)).suite
    # A command or file that fails in both runs may do so for different reasons.
    failing = suite.failing - usual.failing_cases
    lost = {name for name in failing if not runner.settings.excuses.is_listed(name)}
    lost |= find_broken_or_missing_tests(usual, suite)
    if not lost:
        return ""
    clean.forget_result(target)
    return f"the target does not pass {format_test_names(sorted(lost), NAMES_MAX)}"


async def _require_usable_machine(clean: SuiteRunner, commit: str) -> None:
    """Raise `SetupError` if the setup of `commit` fails through no fault of its own."""
    try:
        if not clean.find_cached_result(commit):
            await clean.environments.prepare(commit)
    except SetupError as error:
        if error.is_machine_fault:
            raise
