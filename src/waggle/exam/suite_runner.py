"""Runs the project's test commands on a tree exactly as it is, at most once for each tree."""

from __future__ import annotations

import asyncio
import os
import tempfile
from collections import OrderedDict
from collections.abc import Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.ids import blake2b
from waggle.exam import exam
from waggle.exam.environments import EnvironmentCache, SetupError
from waggle.exam.exam import BaseRun, TestPlan, TestRun
from waggle.exam.reporting import Way
from waggle.exam.results import Results
from waggle.exam.suite_run import CommandResult, SuiteRun, build_suite_run, drop_flaky_failures
from waggle.space import LocalSpace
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
        commands: Sequence[str],
        folder: str,
        timeout_s: float,
        reports: tuple[str, ...] = (),
    ) -> None:
        """Check trees out below `folder`; `reports` are globs of reports that the tests write."""
        self.space = space
        self.environments = environments
        self.commands = tuple(commands)
        self.folder = folder
        self.timeout_s = timeout_s
        self._reports = reports
        self._ways: dict[str, Way] = {}
        self._tested: OrderedDict[str, TestedTree] = OrderedDict()
        self._running: dict[str, asyncio.Lock] = {}

    def name_notes(self, commit: str) -> str:
        """Return the name of the notes that hold the logs and results of `commit`'s tree."""
        tree = commits.tree_of(self.space.repository, commit)
        parts = (tree, self.environments.setup_command or "", *self.commands)
        return blake2b("\0".join(parts).encode(), digest_size=32).hexdigest()

    def find_result(self, commit: str) -> TestedTree | None:
        """Return what is known about `commit` without running anything.

        Only a passing result outlives the process: the user may have repaired the machine since.
        """
        if not self.commands:
            return TestedTree(SuiteRun())
        notes = self.name_notes(commit)
        if notes in self._tested:
            self._tested.move_to_end(notes)
            return self._tested[notes]
        stored = exam.known_of(self.space, notes)
        if not stored or any(result.exit for result in stored.values()):
            return None
        return self.adopt_baseline(commit, stored)

    def adopt_baseline(self, commit: str, stored: Mapping[str, BaseRun]) -> TestedTree:
        """Use the `stored` results of an earlier baseline run for `commit`."""
        self._ways = {command: stored[command].way for command in self.commands} | self._ways
        results = {
            command: CommandResult(
                exit=stored[command].exit, results=stored[command].results or Results()
            )
            for command in self.commands
        }
        return self._remember(commit, TestedTree(build_suite_run(results)))

    def adopt_runs(self, commit: str, test_runs: Sequence[TestRun]) -> TestedTree:
        """Use `test_runs` of `exam.examine`, which has repeated new failures, for `commit`."""
        suite = replace(_summarize_runs(test_runs), confirmed=True)
        return self._remember(commit, TestedTree(suite, tuple(test_runs)))

    def forget(self, commit: str) -> None:
        """Make the next request for `commit` run the tests again."""
        notes = self.name_notes(commit)
        self._tested.pop(notes, None)
        exam.forget(self.space, notes)

    async def run_baseline(self, commit: str) -> TestedTree:
        """Test `commit`, and find out how much reporting each command tolerates.

        Raises SetupError.
        """
        async with self._lock(commit):
            if known := self.find_result(commit):
                return known
            test_env = await self.environments.prepare(commit)
            plan = replace(self._plan(commit), ways={})
            test_runs = await exam.rehearse(test_env, plan, *self._reserve_paths(commit, "base"))
            self._note_timing(commit, "base", test_runs)
            self._ways = {test_run.command: test_run.way for test_run in test_runs}
            return self._store(commit, TestedTree(_summarize_runs(test_runs), tuple(test_runs)))

    async def run(self, commit: str, purpose: str) -> TestedTree:
        """Return the result of testing `commit`; `purpose` names the run in logs."""
        async with self._lock(commit):
            return self.find_result(commit) or self._store(
                commit, await self.run_modified(commit, purpose)
            )

    async def confirm(self, commit: str) -> TestedTree:
        """Return the result for `commit` without the failures that a second run does not repeat."""
        first = await self.run(commit, "rerun")  # normally known already
        async with self._lock(commit):
            first = self.find_result(commit) or first
            if first.suite.confirmed:
                return first
            second = await self.run_modified(commit, "rerun")
            suite = drop_flaky_failures(first.suite, second.suite)
            test_runs = tuple(
                _apply_result(test_run, suite.commands[test_run.command])
                for test_run in second.test_runs
            )
            return self._store(commit, TestedTree(suite, test_runs or first.test_runs))

    async def run_modified(
        self, commit: str, purpose: str, files: Mapping[str, bytes] | None = None
    ) -> TestedTree:
        """Test `commit` with `files` written over it, without using the cache."""
        try:
            test_env = await self.environments.prepare(commit)
        except SetupError as error:
            return TestedTree(SuiteRun(setup_error=error.message))
        plan = replace(self._plan(commit), files=files or {})
        folder, logs = self._reserve_paths(commit, purpose)
        test_runs = [
            await exam.excuse_canary_failure(test_env, plan, folder, logs, test_run)
            for test_run in await exam.run_tests(test_env, plan, folder, logs)
        ]
        self._note_timing(commit, purpose, test_runs, partial=b"" in plan.files.values())
        return TestedTree(_summarize_runs(test_runs), tuple(test_runs))

    def _lock(self, commit: str) -> asyncio.Lock:
        return self._running.setdefault(self.name_notes(commit), asyncio.Lock())

    def _store(self, commit: str, tested: TestedTree) -> TestedTree:
        if tested.suite.setup_error:  # often the network, so the next request tries again
            return tested
        exam.rehearsed(self.space, self.name_notes(commit), tested.test_runs)
        return self._remember(commit, tested)

    def _remember(self, commit: str, tested: TestedTree) -> TestedTree:
        self._tested[self.name_notes(commit)] = tested
        if len(self._tested) > CACHED_TREES_MAX:
            self._tested.popitem(last=False)
        return tested

    def _plan(self, commit: str) -> TestPlan:
        return TestPlan(
            base=commit,
            commit=commit,
            tests=self.commands,
            results=self._reports,
            timeout_s=self.timeout_s,
            ways=self._ways,
        )

    def _reserve_paths(self, commit: str, purpose: str) -> tuple[str, str]:
        """Return an unused directory for the checkout and the prefix for its logs."""
        notes = self.space.notes(self.name_notes(commit))
        os.makedirs(notes, exist_ok=True)
        logs = tempfile.mkdtemp(prefix=f"{purpose}-", dir=notes)
        return os.path.join(self.folder, f"test-{os.path.basename(logs)}"), os.path.join(
            logs, "run"
        )

    def _note_timing(
        self, commit: str, purpose: str, test_runs: Iterable[TestRun], *, partial: bool = False
    ) -> None:
        row = {
            "purpose": purpose,
            "tree": commits.tree_of(self.space.repository, commit),
            "partial": partial,
            "duration_ms": sum(test_run.ended.duration_ms for test_run in test_runs),
        }
        path = self.space.notes(*TIMINGS)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "ab") as file:
            file.write(msgspec.json.encode(row) + b"\n")


def _summarize_runs(test_runs: Iterable[TestRun]) -> SuiteRun:
    return build_suite_run(
        {
            test_run.command: CommandResult(
                # `exam.examine` turns the 0 of an invalid run into VOID; the verdict judges that.
                exit=0 if test_run.marked_invalid else test_run.ended.exit,
                results=test_run.results or Results(),
                timed_out=test_run.ended.timed_out,
            )
            for test_run in test_runs
        }
    )


def _apply_result(test_run: TestRun, result: CommandResult) -> TestRun:
    ended = replace(test_run.ended, exit=result.exit, timed_out=result.timed_out)
    return replace(test_run, ended=ended, results=result.results if test_run.results else None)
