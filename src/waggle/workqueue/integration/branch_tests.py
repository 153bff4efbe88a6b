"""The project's tests as the queue uses them: on the target, and on trees of the branch."""

from __future__ import annotations

import asyncio
import os
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import islice

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.base.utils.text import end_sentence, format_count, format_test_names
from waggle.core.log.space import LocalSpace
from waggle.isolation.worktree import commits
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.runs.environment_errors import explain_options
from waggle.testrunner.runs.runner import TestEnvironment, parse_run_output
from waggle.testrunner.runs.settings import Excuses, TestSettings
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError
from waggle.testrunner.suites.baseline_check import CheckedBaseline, check_baseline
from waggle.testrunner.suites.clean_runs import choose_environment, find_clean_runner
from waggle.testrunner.suites.command_order import list_test_commands
from waggle.testrunner.suites.excuses import format_known_failures
from waggle.testrunner.suites.selection import explain_full_runs
from waggle.testrunner.suites.skips import find_skipped_tests, remove_secret_skips
from waggle.testrunner.suites.suite_run import (
    SuiteRun,
    build_suite_run,
    explain_interruption,
    explain_invalid_run,
    find_excusable_failures,
    find_expected_failures,
    find_new_failures,
    format_command_as_test_name,
)
from waggle.testrunner.suites.suite_runner import SuiteRunner, TestedTree
from waggle.workqueue.integration.blame import list_unreviewed_skips
from waggle.workqueue.integration.failure_holds import release_checked_candidates
from waggle.workqueue.integration.failure_output import read_failure_output
from waggle.workqueue.integration.goal_runs import list_expected_failures
from waggle.workqueue.integration.intermittent_holds import hold_intermittent_changes
from waggle.workqueue.integration.loader import compute_tests_digest
from waggle.workqueue.integration.model import BranchPrefix
from waggle.workqueue.records.branch import FAILING_MAX, QUEUE_RULES, TreeCheck

COLLAPSE_RATIO = 2
"""A target that runs less than half of the tests that it ran before has collapsed."""


class QueueTests:
    """The test commands of the queue, and their baseline on the target."""

    def __init__(self, runner: SuiteRunner, *, is_for_one_task: bool = False) -> None:
        """Use `runner`. With `is_for_one_task`, its results never stand for a tree that lands."""
        self._is_for_one_task = is_for_one_task
        self.runner = runner
        self.commands = runner.commands
        self.branch_commands = tuple(
            dict.fromkeys((*runner.commands, *runner.settings.slow_commands))
        )
        """The commands that judge a candidate, followed by those that only the branch runs."""
        self.digest = compute_tests_digest(self.branch_commands)
        self.runners = [runner]
        if slow := tuple(item for item in self.branch_commands if item not in self.commands):
            self.runners.append(self.build_runner(slow))
        self.onto = ""
        """The target commit that the baseline was run on."""
        self.baseline = SuiteRun()
        self.unexcused = frozenset[str]()
        """The named failures of the baseline that hold a change for review."""
        self.start_error = ""
        """Describes the commands that start no test, and have never passed here."""
        self._interrupted_counts = Counter[str]()
        """How many of the latest checks of each tree were killed or met a full disk."""
        self._cleared_tests: set[tuple[str, str]] = set()
        """The trees and flaky tests for which reruns have shown that no change is at fault."""
        self._blocker_warnings: list[str] = []
        self._extended: dict[tuple[str, ...], QueueTests] = {}
        self._baseline_lock = asyncio.Lock()
        self._baseline_changed = asyncio.Condition()
        self._latest_target = ""
        """Where a worker last saw the target. Agents may start there before its baseline."""

    @property
    def test_env(self) -> TestEnvironment:
        """The environment without any setup."""
        return self.runner.environments.base_env

    def has_result_for(self, onto: str) -> bool:
        """Return whether the result on the commit `onto` is known."""
        return all(
            runner.find_cached_result(onto) or runner.get_clean_runner().find_cached_result(onto)
            for runner in self.runners
        )

    def build_runner(self, commands: tuple[str, ...]) -> SuiteRunner:
        """Return a runner for other `commands`, with the same settings and environments."""
        runner = self.runner
        settings = replace(runner.settings, commands=commands, slow_commands=())
        return SuiteRunner(runner.space, runner.environments, settings, runner.directory)

    async def with_extra_commands(self, commands: Sequence[str]) -> QueueTests:
        """Return these tests with a task's own `commands` added, with a baseline of their own."""
        combined = tuple(dict.fromkeys((*self.commands, *commands)))
        if combined == self.commands:
            return self
        if combined not in self._extended:
            self._extended[combined] = QueueTests(self.build_runner(combined), is_for_one_task=True)
        await self._extended[combined].establish_baseline(self.onto)
        return self._extended[combined]

    def follow_target(self, commit: str) -> None:
        """Note that the target is at `commit`, whose baseline the caller is going to establish."""
        self._latest_target = self.runner.environments.target = commit
        self.runner.environments.trust_commit(commit)

    def has_baseline_for(self, base: str) -> bool:
        """Return whether the baseline covers every commit of the target that `base` contains."""
        if self._latest_target in {"", self.onto}:
            return True
        if not self.onto:
            return False
        repository = self.runner.space.repository
        covered = commits.find_merge_base(repository, self.onto, base)
        return covered == commits.find_merge_base(repository, self._latest_target, base)

    async def wait_for_baseline(self, base: str) -> None:
        """Wait until a change that is based on `base` can be judged."""
        async with self._baseline_changed:
            await self._baseline_changed.wait_for(lambda: self.has_baseline_for(base))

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
                for runner in self.runners:
                    runner.forget_result(onto)
                await self.runner.test_environments.invalidate_environment(onto)
                tested = await self._run_baseline(onto)
            count = tested.suite.count_tests()
            write_cache_file(count_path, b"%d" % count)
            if _has_test_count_collapsed(previous_count, tested.suite) and (
                tested.suite.failing or not count
            ):
                raise _build_collapse_error(previous_count, tested)
            self.onto, self.baseline = onto, tested.suite
        async with self._baseline_changed:
            self._baseline_changed.notify_all()
        return self.build_tree_check_entry(onto, tested, passes=True)

    async def _run_baseline(self, onto: str) -> TestedTree:
        checked = [await self._check_target(runner, onto) for runner in self.runners]
        self._blocker_warnings = [warning for item in checked for warning in item.warnings]
        self.unexcused = frozenset().union(*(item.unexcused for item in checked))
        self.start_error = "\n".join(item.start_error for item in checked).strip()
        tested = _join_results([item.tested for item in checked])
        if self.unexcused and self.runner.settings.excuses.is_automatic:
            self._blocker_warnings += self._describe_unexcused_failures(tested)
        return tested

    def _describe_unexcused_failures(self, tested: TestedTree) -> list[str]:
        """Return the lines that show the error and the way out."""
        names = sorted(self.unexcused)
        error = ""
        for test_run in tested.test_runs:
            if test_run.results and names[0] in test_run.results.failing:
                error = test_run.results.messages.get(names[0], "")
                error = error or parse_run_output(test_run).error_line
        first_failure = "The first of these tests left no error message."
        if error:
            first_failure = f"The first of these tests fails with: {error}"
        return [
            (
                "Every change to anything but prose will wait for your approval, because the "
                "branch that the agents build on already fails "
                f"{format_count(len(names), 'test')}: {format_test_names(names, 3)}. A test that "
                "already fails cannot check a change. The cause may be the test setup on this "
                "machine."
            ),
            first_failure,
            (
                "To find out what the setup lacks, run `waggle doctor`. To accept changes that "
                "these tests cannot check instead, commit this line at the top of .waggle.toml "
                "on that branch:"
            ),
            format_known_failures(self.runner.settings.excuses.known_failures, names),
        ]

    async def _check_target(self, runner: SuiteRunner, onto: str) -> CheckedBaseline:
        try:
            if not self._is_for_one_task:
                await choose_environment(runner, onto, self.baseline if self.onto else None)
            return await check_baseline(
                runner, onto, excuses_failures=True, is_branch_only=runner is not self.runner
            )
        except SetupError as error:
            message = (
                "waggle cannot start agents or test changes, because it could not prepare the "
                f"branch that the agents build on: {error.message}"
            )
            raise WaggleError("failed", message, explain_options(error.next_step)) from error

    def describe_full_runs(self) -> str:
        """Return why a change needs several full runs and how many, or "" if it needs one."""
        baseline = self.runner.find_cached_result(self.onto) if self.onto else None
        if baseline is None or not list_test_commands(baseline.suite):
            return ""
        paths = CommitFiles(self.runner.space.repository, self.onto).entries.keys()
        if reason := explain_full_runs(baseline.suite, paths):
            return end_sentence(
                "Checking a change that adds or edits tests will take up to five full test runs "
                f"instead of one, because {reason}"
            )
        return ""

    def has_blocking_failures(self) -> bool:
        """Return whether the target fails something that every candidate would have to fix."""
        excuses = self.runner.settings.excuses
        return bool(self.baseline.failing - find_excusable_failures(self.baseline, excuses))

    def list_baseline_warnings(self) -> list[str]:
        """Return what the user has to know about tests that already fail on the target."""
        excused = find_excusable_failures(self.baseline, self.runner.settings.excuses)
        # The baseline's own warnings cover the commands that do not finish.
        unfinished = set(map(format_command_as_test_name, self.baseline.incomplete_commands))
        unexplained = self.baseline.failing - excused - self.baseline.failing_cases - unfinished
        warnings = [
            f"{command} already fails before any agent has changed anything, and its output names "
            "no failing test. waggle will therefore accept only changes that make this command "
            "pass."
            for command in sorted(unexplained)
        ]
        warnings += self._blocker_warnings
        excused -= self.unexcused
        for command in self.baseline.incomplete_commands:
            if format_command_as_test_name(command) not in excused:
                # A candidate has to finish the command, which may mean fixing these.
                excused -= self.baseline.select_command(command).failing
        if excused:
            amount, names = (
                format_count(len(excused), "test"),
                format_test_names(sorted(excused), 3),
            )
            warnings.append(
                f"waggle will ignore {amount} that already failed before any agent changed "
                f"anything: {names}. If a task has test commands of its own, as a race does, its "
                "change must still pass all of those."
            )
        return warnings

    async def check_start_commit(self, prefix: BranchPrefix) -> TreeCheck | None:
        """Run the tests that a verdict needs of its base, which is the tip of `prefix`.

        Return None if they pass. Otherwise test it as a branch, and return the record of that.
        """
        runner = self.runner
        baseline = (await runner.test_commit(prefix.onto, "base")).suite
        tested = await _test_tip(runner, baseline, prefix)
        if not _is_failed_or_invalid_run(baseline, tested.suite, runner.settings.excuses):
            await hold_intermittent_changes(runner, prefix, tested.suite, self._cleared_tests)
            return None
        # A failure here discards an agent's work, which is worth another try of a killed run.
        return await self._judge_branch(prefix, None if tested.suite.was_interrupted else tested)

    def needs_second_check(self, tree: str) -> bool:
        """Return whether `tree` has failed only by one interruption, which blames no change."""
        return self._interrupted_counts[tree] == 1

    async def run_on_branch(self, prefix: BranchPrefix) -> TreeCheck:
        """Test the tip of `prefix` as it is, and return the record of its tree.

        It passes if it fails only what is excused on the target, and skips no test that passes
        there unless a review covers that. The slow tests run only if the others pass. Raise
        ChangeHeldError if one of its changes may have made a test intermittent.
        """
        return await self._judge_branch(prefix)

    async def _judge_branch(
        self, prefix: BranchPrefix, first: TestedTree | None = None
    ) -> TreeCheck:
        """Return the record of `prefix`, for which `self.runner` may just have produced `first`."""
        results: list[TestedTree] = []
        for runner in self.runners:
            baseline = (
                runner.find_cached_result(prefix.onto)
                or (await self._check_target(runner, prefix.onto)).tested
            ).suite
            clean = await find_clean_runner(runner, prefix.onto, prefix.tip)
            if clean:  # what fails only with the user's outdated code is not excused
                baseline = (await clean.test_commit(prefix.onto, "base")).suite
            if first and runner is self.runner and not clean:
                tested = first
            else:
                tested = await _test_tip(clean or runner, baseline, prefix)
            results.append(tested)
            excuses = runner.settings.excuses
            skipped = await _find_unreviewed_skips(runner, baseline, tested.suite, prefix)
            if skipped or _is_failed_or_invalid_run(baseline, tested.suite, excuses):
                check = self.build_tree_check_entry(
                    prefix.tip, _join_results(results), passes=False
                )
                failing = sorted(find_new_failures(baseline, tested.suite, excuses))
                failing += [f"{name} (newly skipped)" for name in skipped]
                if interruption := explain_interruption(tested.suite):
                    failing.insert(0, interruption)
                    self._interrupted_counts[check.tree] += 1
                else:
                    del self._interrupted_counts[check.tree]
                return replace(
                    check,
                    failing=self._limit_names(failing) or check.failing,
                    output=read_failure_output(runner.space, tested, failing),
                )
            await hold_intermittent_changes(
                clean or runner, prefix, tested.suite, self._cleared_tests
            )
        self.release_holds(prefix)
        return self.build_tree_check_entry(prefix.tip, _join_results(results), passes=True)

    def release_holds(self, prefix: BranchPrefix) -> None:
        """Release what the results for the passing `prefix` have checked, if this device has them.

        A tree that passed as a candidate's own is never tested as a branch.
        """
        results = [runner.find_cached_result(prefix.tip) for runner in self.runners]
        known = [tested for tested in results if tested]
        if prefix.onto == self.onto and len(known) == len(results):
            suite = _join_results(known).suite
            release_checked_candidates(self.runner.space, prefix.candidates, suite, self.unexcused)

    def build_tree_check_entry(self, commit: str, tested: TestedTree, *, passes: bool) -> TreeCheck:
        """Return the log entry that records how the tree of `commit` did."""
        suite = tested.suite
        status = next((result.exit for result in suite.commands.values() if result.exit), 1)
        # New failures come first, so that a long list of excused ones cannot crowd them out.
        failing = sorted(suite.failing, key=lambda name: (name in self.baseline.failing, name))
        setup = "the setup or a service" if self.test_env.sandbox.policy.services else "the setup"
        return TreeCheck(
            tree=commits.get_tree_id(self.runner.space.repository, commit),
            tests=self.digest,
            exit=0 if passes else status,
            # A verdict cannot promise how many slow tests its candidate adds or removes.
            ran=suite.count_tests({*self.branch_commands} - {*self.commands}),
            fails=len(suite.failing),
            failing=self._limit_names([setup] if suite.setup_error else failing),
            duration_ms=sum(test_run.ended.duration_ms for test_run in tested.test_runs),
            flaky=self._limit_names(sorted(suite.flaky)),
            rules=QUEUE_RULES,
            skipped_tests=remove_secret_skips(self.runner.space, find_skipped_tests(suite)),
        )

    def _limit_names(self, names: Iterable[str]) -> tuple[str, ...]:
        """Return as many of `names` as the log can hold, without those that look like secrets."""
        space = self.runner.space
        safe = (name[:1024] for name in names if not space.scan_for_secrets(name, place="name"))
        return tuple(islice(safe, FAILING_MAX))


async def _test_tip(runner: SuiteRunner, baseline: SuiteRun, prefix: BranchPrefix) -> TestedTree:
    excuses, cached = runner.settings.excuses, runner.find_cached_result(prefix.tip)
    if cached and (prefix.has_failed or _is_failed_or_invalid_run(baseline, cached.suite, excuses)):
        runner.forget_result(prefix.tip)  # a repeated request must rerun the tests
    return await runner.test_commit(prefix.tip, "branch", find_expected_failures(baseline, excuses))


async def _find_unreviewed_skips(
    runner: SuiteRunner, baseline: SuiteRun, suite: SuiteRun, prefix: BranchPrefix
) -> list[str]:
    skipped = baseline.passing & suite.not_run
    if skipped and prefix.revert:  # the operator asked for whatever the revert does
        skipped -= (await runner.test_commit(prefix.revert, "branch")).suite.not_run
    return list_unreviewed_skips(skipped, prefix.candidates)


def _join_results(results: Sequence[TestedTree]) -> TestedTree:
    """Return the results of different commands on one tree as one result."""
    commands = {name: run for tested in results for name, run in tested.suite.commands.items()}
    return TestedTree(
        replace(build_suite_run(commands), setup_error=results[-1].suite.setup_error),
        tuple(test_run for tested in results for test_run in tested.test_runs),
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
        "waggle cannot start agents or test changes, because the branch that the agents build on "
        f"now runs only {tested.suite.count_tests()} of its previous {previous_count} tests, even "
        "after a fresh setup",
        f"Read the output in {logs[0] if logs else 'the test logs'}. Then fix the branch, or run "
        "`waggle work --setup CMD` with a command that installs what its tests need. If the "
        "tests were removed on purpose, run the command again.",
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
    excuses = replace(settings.excuses, expected=list_expected_failures(space))
    settings = replace(settings, excuses=excuses)
    logs = space.get_run_path(os.path.basename(directory))
    environments = EnvironmentCache(test_env, settings.setup, directory, logs, on_setup)
    return QueueTests(SuiteRunner(space, environments, settings, directory))
