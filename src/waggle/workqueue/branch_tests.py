"""The project's tests as the queue uses them: on the target, and on trees of the branch."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from waggle.errors import WaggleError
from waggle.space import LocalSpace
from waggle.state.branch import FAILING_MAX, TreeCheck
from waggle.testrunner.baseline_check import check_baseline
from waggle.testrunner.environments import EnvironmentCache, SetupError
from waggle.testrunner.runner import TestEnvironment
from waggle.testrunner.settings import Excuses, TestSettings
from waggle.testrunner.suite_run import (
    SuiteRun,
    explain_invalid_run,
    find_excusable_failures,
    find_new_failures,
)
from waggle.testrunner.suite_runner import SuiteRunner, TestedTree
from waggle.utils.files import read_cache_file, write_cache_file
from waggle.utils.text import format_count, format_test_names
from waggle.workqueue.loader import compute_tests_digest
from waggle.worktree import commits

COLLAPSE_RATIO = 2
"""A target that runs less than half of the tests that it ran before has collapsed."""


class QueueTests:
    """The test commands of the queue, and their baseline on the target."""

    def __init__(self, runner: SuiteRunner) -> None:
        self.runner = runner
        self.commands = runner.commands
        self.digest = compute_tests_digest(runner.commands)
        self.onto = ""
        """The target commit that the baseline was run on."""
        self.baseline = SuiteRun()
        self._blocker_warnings: list[str] = []
        self._extended: dict[tuple[str, ...], QueueTests] = {}
        self._baseline_lock = asyncio.Lock()

    @property
    def test_env(self) -> TestEnvironment:
        """The environment without any setup."""
        return self.runner.environments.base_env

    def has_result_for(self, onto: str) -> bool:
        """Return whether the result on the commit `onto` is known."""
        return self.runner.find_cached_result(onto) is not None

    async def with_extra_commands(self, commands: Sequence[str]) -> QueueTests:
        """Return these tests with a task's own `commands` added, with a baseline of their own."""
        combined = tuple(dict.fromkeys((*self.commands, *commands)))
        if combined == self.commands:
            return self
        if combined not in self._extended:
            runner = self.runner
            settings = replace(runner.settings, commands=combined)
            self._extended[combined] = QueueTests(
                SuiteRunner(runner.space, runner.environments, settings, runner.directory)
            )
        await self._extended[combined].establish_baseline(self.onto)
        return self._extended[combined]

    async def establish_baseline(self, onto: str) -> TreeCheck:
        """Make the target's commit `onto` the baseline, and return the record of its tests.

        Raise `environment` if the tests cannot run there, and `failed` if its setup fails.
        """
        async with self._baseline_lock:
            count_path = self.runner.space.get_run_path("target-counts", self.digest)
            previous_count, tested = (
                read_cache_file(count_path, int) or 0,
                await self._run_baseline(onto),
            )
            if _has_test_count_collapsed(previous_count, tested.suite):
                self.runner.forget_result(onto)
                await self.runner.environments.invalidate_environment(onto)
                tested = await self._run_baseline(onto)
            count = tested.suite.count_tests()
            write_cache_file(count_path, b"%d" % count)
            if _has_test_count_collapsed(previous_count, tested.suite) and (
                tested.suite.failing or not count
            ):
                raise _build_collapse_error(previous_count, tested)
            self.onto, self.baseline = onto, tested.suite
        return self.build_tree_check_entry(onto, tested, passes=True)

    async def _run_baseline(self, onto: str) -> TestedTree:
        try:
            checked = await check_baseline(self.runner, onto, excuses_failures=True)
        except SetupError as error:
            message = f"no agent was started, because on the target {error.message}"
            raise WaggleError("failed", message, error.next_step) from error
        self._blocker_warnings = list(checked.warnings)
        return checked.tested

    def list_baseline_warnings(self) -> list[str]:
        """Return what the user has to know about tests that already fail on the target."""
        excused = find_excusable_failures(self.baseline, self.runner.settings.excuses)
        warnings = [
            f"{command} already fails on the target and names no failing test, so no candidate is"
            " accepted unless it makes that command pass"
            for command in sorted(self.baseline.failing - excused)
        ]
        warnings += self._blocker_warnings
        if excused:
            amount, names = (
                format_count(len(excused), "test"),
                format_test_names(sorted(excused), 3),
            )
            warnings.append(f"{amount} already failing on the target will be ignored: {names}")
        return warnings

    async def run_on_branch(self, onto: str, commit: str) -> TreeCheck:
        """Test the branch's `commit` as it is, and return the record of its tree.

        It passes if it fails nothing but named tests that the target's commit `onto` fails too.
        """
        runner = self.runner
        baseline = self.baseline if onto == self.onto else (await self._run_baseline(onto)).suite
        excuses = runner.settings.excuses
        cached = runner.find_cached_result(commit)
        if cached is not None and _is_failed_or_invalid_run(baseline, cached.suite, excuses):
            runner.forget_result(commit)  # a repeated request must rerun the tests
        tested = await runner.test_commit(commit, "branch")
        if tested.suite.failing and _is_failed_or_invalid_run(baseline, tested.suite, excuses):
            tested = await runner.rerun_and_drop_flaky_failures(commit)
        return self.build_tree_check_entry(
            commit, tested, passes=not _is_failed_or_invalid_run(baseline, tested.suite, excuses)
        )

    def build_tree_check_entry(self, commit: str, tested: TestedTree, *, passes: bool) -> TreeCheck:
        """Return the log entry that records how the tree of `commit` did."""
        space, suite = self.runner.space, tested.suite
        status = next((result.exit for result in suite.commands.values() if result.exit), 1)
        # New failures come first, so that a long list of excused ones cannot crowd them out.
        failing = sorted(suite.failing, key=lambda name: (name in self.baseline.failing, name))
        failing = ["the setup"] if suite.setup_error else failing[:FAILING_MAX]
        return TreeCheck(
            tree=commits.get_tree_id(space.repository, commit),
            tests=self.digest,
            exit=0 if passes else status,
            ran=suite.count_tests(),
            fails=len(suite.failing),
            failing=tuple(
                name[:1024] for name in failing if not space.scan_for_secrets(name, place="name")
            ),
            duration_ms=sum(test_run.ended.duration_ms for test_run in tested.test_runs),
        )


def _has_test_count_collapsed(count_before: int, suite: SuiteRun) -> bool:
    return suite.count_tests() * COLLAPSE_RATIO < count_before


def _is_failed_or_invalid_run(baseline: SuiteRun, suite: SuiteRun, excuses: Excuses) -> bool:
    return bool(
        suite.setup_error
        or find_new_failures(baseline, suite, excuses)
        or explain_invalid_run(baseline, suite)
    )


def _build_collapse_error(previous_count: int, tested: TestedTree) -> WaggleError:
    logs = [test_run.log for test_run in tested.test_runs if test_run.ended.exit]
    return WaggleError(
        "environment",
        f"the target now runs only {tested.suite.count_tests()} of {previous_count} tests, even "
        "after a fresh setup, so no more agents were started",
        f"Read the output in {logs[0] if logs else 'the test logs'}. Fix the target or pass a "
        "--setup CMD that installs what it needs. If the tests were removed on purpose, run the "
        "command again.",
    )


def build_queue_tests(
    space: LocalSpace,
    test_env: TestEnvironment,
    settings: TestSettings,
    directory: str,
    on_setup: Callable[[str], None],
) -> QueueTests:
    """Return the tests that `settings` names, which check out trees below `directory`.

    `on_setup` receives the progress messages of the setup command.
    """
    logs = space.get_run_path(os.path.basename(directory))
    environments = EnvironmentCache(test_env, settings.setup, directory, logs, on_setup)
    return QueueTests(SuiteRunner(space, environments, settings, directory))
