"""Test the commit that agents start from, and decide whether its tests can judge a change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from msgspec import Struct

from waggle.errors import WaggleError
from waggle.testrunner import runner
from waggle.testrunner.suite_runner import SuiteRunner, TestedTree
from waggle.utils.process import read_last_lines


class CheckedBaseline(Struct, frozen=True, kw_only=True):
    """A baseline with which agents may start."""

    tested: TestedTree
    warnings: tuple[str, ...] = ()


async def check_baseline(
    suite_runner: SuiteRunner,
    commit: str,
    *,
    excuses_failures: bool,
    on_command_start: Callable[[str], None] = lambda _command: None,
) -> CheckedBaseline:
    """Test `commit`, and raise `environment` if no candidate could be judged on this machine.

    `excuses_failures` is true in the queue, where candidates may keep the baseline's failures. In a
    race they may not, because fixing them is usually the task. Raises SetupError.
    """
    environments = suite_runner.environments
    tested = await suite_runner.run_baseline(commit, on_command_start)
    warnings = []
    for test_run in tested.test_runs:
        blocker = runner.find_run_blocker(environments.base_env, test_run)
        if blocker is None:
            continue
        if not blocker.is_fatal:
            if test_run.ended.exit or not excuses_failures:
                warnings.append(f"{blocker.message}. {blocker.next_step}")
            continue
        suite_runner.forget_result(commit)
        if excuses_failures and await asyncio.to_thread(environments.force_locked_installs, commit):
            return await check_baseline(suite_runner, commit, excuses_failures=True)
        raise WaggleError(
            "environment",
            f"the tests cannot run here, so no agent was started: {blocker.message}\n"
            f"{read_last_lines(test_run.log)}",
            blocker.next_step,
        )
    return CheckedBaseline(tested=tested, warnings=tuple(warnings))
