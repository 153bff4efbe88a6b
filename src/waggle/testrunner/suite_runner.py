"""Runs the project's test commands on a tree exactly as it is, at most once for each tree."""

from __future__ import annotations

import asyncio
import os
import tempfile
from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.space import LocalSpace
from waggle.testrunner import baselines, runner
from waggle.testrunner.baselines import BaselineRun
from waggle.testrunner.environments import EnvironmentCache, SetupError
from waggle.testrunner.reporting import ReportingMode
from waggle.testrunner.results import TestResults
from waggle.testrunner.runner import TestPlan, TestRun
from waggle.testrunner.settings import TestSettings
from waggle.testrunner.suite_run import (
    CommandResult,
    SuiteRun,
    build_suite_run,
    drop_flaky_failures,
)
from waggle.utils.ids import blake2b
from waggle.worktree import commits

CACHED_TREES_MAX = 64
"""The results of this many trees are kept in memory."""
TIMINGS = ("test-runs", "test-runs.jsonl")
"""The note that lists every test run with its purpose and duration."""


class TestedTree(Struct, frozen=True):
    """The result of testing one tree."""

    suite: SuiteRun
    test_runs: tuple[TestRun, ...] = ()
    """Each command with its log; empty if the result was read from an earlier process's note."""


class SuiteRunner:
    """Runs a fixed list of test commands, each tree in its own environment."""

    def __init__(
        self,
        space: LocalSpace,
        environments: EnvironmentCache,
        settings: TestSettings,
        directory: str,
    ) -> None:
        """Run the commands in `settings`, and check out trees under `directory`."""
        self.space = space
        self.environments = environments
        self.settings = settings
        self.commands = settings.commands
        self.directory = directory
        self._reporting_modes: dict[str, ReportingMode] = {}
        self._tested: OrderedDict[str, TestedTree] = OrderedDict()
        self._running: dict[str, asyncio.Lock] = {}

    def compute_notes_name(self, commit: str) -> str:
        """Return the name of the notes that hold the logs and results of `commit`'s tree."""
        tree = commits.get_tree_id(self.space.repository, commit)
        parts = (tree, self.environments.setup_command or "", *self.commands)
        return blake2b("\0".join(parts).encode(), digest_size=32).hexdigest()

    def find_cached_result(self, commit: str) -> TestedTree | None:
        """Return what is known about `commit` without running anything.

        Only a passing result outlives the process: the user may have repaired the machine since.
        """
        if not self.commands:
            return TestedTree(SuiteRun())
        notes = self.compute_notes_name(commit)
        if notes in self._tested:
            self._tested.move_to_end(notes)
            return self._tested[notes]
        stored = baselines.load_baseline(self.space, notes)
        if not stored or any(result.exit for result in stored.values()):
            return None
        return self.adopt_baseline(commit, stored)

    def adopt_baseline(self, commit: str, stored: Mapping[str, BaselineRun]) -> TestedTree:
        """Use the `stored` results of an earlier baseline run for `commit`."""
        self._reporting_modes = {
            command: stored[command].reporting_mode for command in self.commands
        } | self._reporting_modes
        results = {
            command: CommandResult(
                exit=stored[command].exit, results=stored[command].results or TestResults()
            )
            for command in self.commands
        }
        return self._cache_result(commit, TestedTree(build_suite_run(results)))

    def adopt_runs(self, commit: str, test_runs: Sequence[TestRun]) -> TestedTree:
        """Use `test_runs` of `run_against_baseline`, which reran new failures, for `commit`."""
        suite = replace(_summarize_runs(test_runs), confirmed=True)
        return self._cache_result(commit, TestedTree(suite, tuple(test_runs)))

    def forget_result(self, commit: str) -> None:
        """Make the next request for `commit` run the tests again."""
        notes = self.compute_notes_name(commit)
        self._tested.pop(notes, None)
        baselines.discard_baseline(self.space, notes)

    async def run_baseline(
        self, commit: str, on_command_start: Callable[[str], None] = lambda _command: None
    ) -> TestedTree:
        """Test `commit`, and find out how much reporting each command tolerates.

        Raises SetupError.
        """
        async with self._get_lock(commit):
            if cached := self.find_cached_result(commit):
                return cached
            test_env = await self.environments.prepare(commit)
            plan = replace(self._build_test_plan(commit), reporting_modes={})
            test_runs = await baselines.run_baseline(
                test_env,
                plan,
                *self._reserve_checkout_and_log_paths(commit, "base"),
                on_command_start,
            )
            self._record_timing(commit, "base", test_runs)
            self._reporting_modes = {
                test_run.command: test_run.reporting_mode for test_run in test_runs
            }
            return self._store_result(
                commit, TestedTree(_summarize_runs(test_runs), tuple(test_runs))
            )

    async def test_commit(self, commit: str, purpose: str) -> TestedTree:
        """Return the result of testing `commit`; `purpose` names the run in logs."""
        async with self._get_lock(commit):
            return self.find_cached_result(commit) or self._store_result(
                commit, await self.run_tests_with_modified_files(commit, purpose)
            )

    async def rerun_and_drop_flaky_failures(self, commit: str) -> TestedTree:
        """Return the result for `commit` without the failures that a second run does not repeat."""
        first = await self.test_commit(commit, "rerun")  # normally known already
        async with self._get_lock(commit):
            first = self.find_cached_result(commit) or first
            if first.suite.confirmed:
                return first
            second = await self.run_tests_with_modified_files(commit, "rerun")
            suite = drop_flaky_failures(first.suite, second.suite)
            test_runs = tuple(
                _copy_run_with_result(test_run, suite.commands[test_run.command])
                for test_run in second.test_runs
            )
            return self._store_result(commit, TestedTree(suite, test_runs or first.test_runs))

    async def run_tests_with_modified_files(
        self,
        commit: str,
        purpose: str,
        files: Mapping[str, bytes] | None = None,
        only_tests: Sequence[str] = (),
    ) -> TestedTree:
        """Test `commit` with `files` written over it, without using the cache."""
        try:
            test_env = await self.environments.prepare(commit)
        except SetupError as error:
            return TestedTree(SuiteRun(setup_error=error.message))
        plan = replace(
            self._build_test_plan(commit), files=files or {}, only_tests=tuple(only_tests)
        )
        directory, logs = self._reserve_checkout_and_log_paths(commit, purpose)
        test_runs = [
            await runner.excuse_canary_failure(test_env, plan, directory, logs, test_run)
            for test_run in await runner.run_tests(test_env, plan, directory, logs)
        ]
        self._record_timing(
            commit, purpose, test_runs, partial=b"" in plan.files.values() or bool(only_tests)
        )
        return TestedTree(_summarize_runs(test_runs), tuple(test_runs))

    def _get_lock(self, commit: str) -> asyncio.Lock:
        return self._running.setdefault(self.compute_notes_name(commit), asyncio.Lock())

    def _store_result(self, commit: str, tested: TestedTree) -> TestedTree:
        if tested.suite.setup_error:  # often the network, so the next request tries again
            return tested
        baselines.save_baseline(self.space, self.compute_notes_name(commit), tested.test_runs)
        return self._cache_result(commit, tested)

    def _cache_result(self, commit: str, tested: TestedTree) -> TestedTree:
        self._tested[self.compute_notes_name(commit)] = tested
        if len(self._tested) > CACHED_TREES_MAX:
            self._tested.popitem(last=False)
        return tested

    def _build_test_plan(self, commit: str) -> TestPlan:
        return TestPlan(
            base=commit,
            commit=commit,
            tests=self.commands,
            report_globs=self.settings.report_globs,
            timeout_s=self.settings.timeout_s,
            reporting_modes=self._reporting_modes,
        )

    def _reserve_checkout_and_log_paths(self, commit: str, purpose: str) -> tuple[str, str]:
        """Return an unused directory for the checkout and the prefix for its logs."""
        notes = self.space.get_run_path(self.compute_notes_name(commit))
        os.makedirs(notes, exist_ok=True)
        logs = tempfile.mkdtemp(prefix=f"{purpose}-", dir=notes)
        return os.path.join(self.directory, f"test-{os.path.basename(logs)}"), os.path.join(
            logs, "run"
        )

    def _record_timing(
        self, commit: str, purpose: str, test_runs: Iterable[TestRun], *, partial: bool = False
    ) -> None:
        row = {
            "purpose": purpose,
            "tree": commits.get_tree_id(self.space.repository, commit),
            "partial": partial,
            "duration_ms": sum(test_run.ended.duration_ms for test_run in test_runs),
        }
        path = self.space.get_run_path(*TIMINGS)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "ab") as file:
            file.write(msgspec.json.encode(row) + b"\n")


def _summarize_runs(test_runs: Iterable[TestRun]) -> SuiteRun:
    return build_suite_run(
        {
            test_run.command: CommandResult(
                # `run_against_baseline` replaces the 0 of an invalid run, but here the verdict
                # judges that.
                exit=0 if test_run.marked_invalid else test_run.ended.exit,
                results=test_run.results or TestResults(),
                timed_out=test_run.ended.timed_out,
            )
            for test_run in test_runs
        }
    )


def _copy_run_with_result(test_run: TestRun, result: CommandResult) -> TestRun:
    ended = replace(test_run.ended, exit=result.exit, timed_out=result.timed_out)
    return replace(test_run, ended=ended, results=result.results if test_run.results else None)
