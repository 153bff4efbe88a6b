"""Runs the project's test commands on a tree, at most once for each tree.

Every result that a verdict or the branch relies on comes from here, without its flaky failures.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import tempfile
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from collections.abc import Set as AbstractSet
from functools import partial
from hashlib import blake2b

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import WorkPaths
from waggle.isolation.sandbox.backend import is_enforced
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.sandbox.service_spec import ServiceError
from waggle.isolation.worktree import commits
from waggle.testrunner.changes import checkout
from waggle.testrunner.changes.mixed_trees import TreeMixer
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.run_cache import Reuse
from waggle.testrunner.runs.runner import TestEnvironment, TestPlan, TestRun
from waggle.testrunner.runs.settings import TestSettings
from waggle.testrunner.setup import service_failures
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError
from waggle.testrunner.setup.shared_checkout import may_layer
from waggle.testrunner.suites import baselines, flaky, interruptions, known_flaky, reruns
from waggle.testrunner.suites.baselines import BaselineRun
from waggle.testrunner.suites.command_order import list_rerun_commands
from waggle.testrunner.suites.intended_failures import IntendedFailures, list_edited_tests
from waggle.testrunner.suites.note_cache import NoteLease, record_timing
from waggle.testrunner.suites.suite_run import (
    CommandResult,
    SuiteRun,
    build_suite_run,
    find_known_failures,
    find_race_excuses,
)

CACHED_TREES_MAX = 64
"""The results of this many trees are kept in memory."""
_RESULTS_FORMAT = "6"
"""Part of the name of a tree's notes, so that results without today's observations are not used."""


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
        hidden_dir: str | None = None,
    ) -> None:
        """Run the commands in `settings`, and check out trees under `directory`.

        `hidden_dir` holds the commands' files if they are hidden tests.
        """
        _require_sandbox(environments.base_env, settings)
        self.space = space
        self.environments = environments
        self.settings = settings
        self.commands = settings.commands
        self.env_key = environments.base_env.sandbox.env_key
        self.directory = directory
        self.race_task: str | None = None
        """The race whose directory gets the logs, for `clean` to free. It stores no result."""
        self.runs_once = False
        """Whether it neither uses a stored result nor repeats a failing test."""
        self.reused_runs: Mapping[str, TestRun] = {}
        """The runs, by command, that the next baseline takes over instead of repeating them."""
        self.on_command_start: Callable[[str], None] = lambda _command: None
        """Receives each command before it runs, also in a run that diagnoses a failure."""
        self.latest_baseline: TestedTree | None = None
        """The baseline that ran last, even if it has been forgotten as unusable."""
        self.is_clean = False
        """Whether it has been chosen to test without the user's ignored code; see clean_runs.py."""
        self.prefers_clean_results = False
        """Whether the results of its clean runner replace its own, as the target allows."""
        self._hidden_dirs = (hidden_dir,) if hidden_dir else ()
        self._baseline: Mapping[str, CommandResult] = {}
        """Shows how much reporting each command tolerates, and how many tests it has."""
        self._tested: OrderedDict[str, TestedTree] = OrderedDict()
        self._lease = NoteLease(space)
        self._running: dict[str, asyncio.Lock] = {}
        self._clean_runner: SuiteRunner | None = None
        self._full_suite: SuiteRunner | None = None
        self._partial_suites: dict[tuple[str, ...], SuiteRunner] = {}

    @property
    def test_environments(self) -> EnvironmentCache:
        """The environments of its test runs. Agents and hooks always get `environments`."""
        return self.environments.without_ignored_code() if self.is_clean else self.environments

    def without_commands(self, skipped: Collection[str]) -> SuiteRunner:
        """Return a runner for the other commands. It uses these results, but never adds to them."""
        if not skipped:
            return self
        commands = tuple(command for command in self.commands if command not in skipped)
        settings = replace(self.settings, commands=commands)
        suite = self._partial_suites.setdefault(
            commands, SuiteRunner(self.space, self.environments, settings, self.directory)
        )
        suite.environments = self.environments
        suite.is_clean = self.is_clean
        suite.race_task = self.race_task
        suite._full_suite, suite._baseline = self, self._baseline  # noqa: SLF001 - the same class
        return suite

    def get_clean_runner(self) -> SuiteRunner:
        """Return the runner of the same commands that does without the user's ignored code."""
        environments = self.environments.without_ignored_code()
        if self._clean_runner is None:
            self._clean_runner = SuiteRunner(
                self.space, environments, self.settings, self.directory
            )
        clean = self._clean_runner
        clean.environments = environments  # the target and the sandbox may have changed
        clean.settings = self.settings
        clean.race_task = self.race_task
        return clean

    def adopt_clean_runner(self) -> None:
        """Test without the user's ignored code from now on, with that runner's results."""
        clean = self.get_clean_runner()
        self._tested |= clean._tested  # noqa: SLF001 - the same class
        self._baseline = clean._baseline  # noqa: SLF001
        self.prefers_clean_results = False
        self.is_clean = True

    def compute_notes_name(self, commit: str) -> str:
        """Return the name of the notes that hold the logs and results of `commit`'s tree."""
        tree = commits.get_tree_id(self.space.repository, commit)
        parts = (_RESULTS_FORMAT, tree, self.environments.setup_command or "", *self.commands)
        parts += self.env_key
        if self.test_environments.is_clean:
            parts += ("clean",)
        elif self.environments.installs_everything:  # a new process has yet to find that out
            parts += ("installed",)
        return blake2b("\0".join(parts).encode(), digest_size=32).hexdigest()

    def find_cached_result(self, commit: str) -> TestedTree | None:
        """Return what is known about `commit` without running anything.

        Only a passing result outlives the process: the user may have repaired the machine since.
        """
        if not self.commands:
            return TestedTree(SuiteRun())
        if self._full_suite and (full := self._full_suite.find_cached_result(commit)):
            results = {command: full.suite.commands[command] for command in self.commands}
            test_runs = tuple(run for run in full.test_runs if run.command in results)
            return TestedTree(build_suite_run(results), test_runs)
        if self.prefers_clean_results and (
            clean := self.get_clean_runner().find_cached_result(commit)
        ):
            return clean
        tested = self._load_result(commit)
        if tested is None or self._was_compared_with_other_target(commit, tested.suite):
            return None
        return tested

    def _was_compared_with_other_target(self, commit: str, suite: SuiteRun) -> bool:
        compared = {target for reads in suite.list_reads() for target in reads.compared_with}
        env = self.environments.base_env
        return bool(compared) and compared != {env.target.find_start(env.repository, commit)}

    def _load_result(self, commit: str) -> TestedTree | None:
        notes = self.compute_notes_name(commit)
        self._lease.renew(notes)
        if notes in self._tested and not self._lease.has_lost_files(notes):
            self._tested.move_to_end(notes)
            return self._tested[notes]
        if self.runs_once:
            return None
        stored = baselines.load_baseline(self.space, notes)
        if not stored or any(result.exit for result in stored.values()):
            return None
        return self._cache_stored_result(commit, stored)

    def recall_stored_result(self, commit: str) -> None:
        """Use the result that an earlier process has stored for `commit`, even a failing one."""
        notes = self.compute_notes_name(commit)
        if notes not in self._tested and (stored := baselines.load_baseline(self.space, notes)):
            self._cache_stored_result(commit, stored)

    def adopt_baseline(self, commit: str, stored: Mapping[str, BaselineRun]) -> TestedTree:
        """Use the `stored` results of an earlier baseline run for `commit`."""
        self._set_target(commit)
        return self._cache_stored_result(commit, stored)

    def _set_target(self, commit: str) -> None:
        if not self._hidden_dirs:  # hidden tests share the environments of the visible ones
            self.environments.target = commit

    def _cache_stored_result(self, commit: str, stored: Mapping[str, BaselineRun]) -> TestedTree:
        results = {command: stored[command].to_command_result() for command in self.commands}
        self._baseline = self._baseline or results
        return self._cache_result(commit, TestedTree(build_suite_run(results)))

    def forget_result(self, commit: str) -> None:
        """Make the next request for `commit` run the tests again."""
        if self._clean_runner:
            self._clean_runner.forget_result(commit)
        notes = self.compute_notes_name(commit)
        self._tested.pop(notes, None)
        baselines.discard_baseline(self.space, notes)
        if self.environments.run_cache:
            self.environments.run_cache.forget(notes)

    def choose_mutation_seed(self, commit: str) -> bytes:
        """Return random bytes, which stay the same for `commit` while its runs can be reused."""
        seed, cache = self.space.runtime.entropy(32), self.environments.run_cache
        return cache.keep_seed(self.compute_notes_name(commit), seed) if cache else seed

    async def run_baseline(
        self,
        commit: str,
        on_command_start: Callable[[str], None] | None = None,
        logs: str = "",
    ) -> TestedTree:
        """Test `commit`, and find out how much reporting each command tolerates.

        With `logs`, the prefix of the log files, the tests run even if their result is known.
        Raises SetupError.
        """
        self._set_target(commit)
        async with self._get_lock(commit):
            if not logs and (cached := self.find_cached_result(commit)):
                return cached
            runs = dict(self.reused_runs)
            self.reused_runs = {}  # whoever asks again wants a new observation
            missing = tuple(command for command in self.commands if command not in runs)
            if missing or not runs:
                announce = on_command_start or self.on_command_start
                new_runs = await self._run_on_target(commit, missing, announce, logs)
                runs |= {test_run.command: test_run for test_run in new_runs}
            test_runs = [runs[command] for command in dict.fromkeys(self.commands)]
            first = summarize_runs(test_runs)
            self._baseline = first.suite.commands
            listed = frozenset(filter(self.settings.excuses.is_listed, first.suite.failing))
            tested = await self.drop_flaky_failures(
                commit, first, flaky.Expectation(failures=listed)
            )
            known_flaky.remember_flaky_tests(self.space, tested.suite.flaky)
            self._baseline = tested.suite.commands
            self.latest_baseline = tested
            if tested.suite.was_interrupted:  # `check_baseline` decides whether it can be used
                return self._cache_result(commit, tested)
            return self._store_result(commit, tested)

    async def _run_on_target(
        self,
        commit: str,
        commands: tuple[str, ...],
        on_command_start: Callable[[str], None],
        logs: str,
    ) -> list[TestRun]:
        test_env = await (
            self._prepare_environment(commit)
            if self._hidden_dirs
            else self.test_environments.prepare_baseline(commit)
        )
        plan = replace(
            self._build_test_plan(commit),
            tests=commands,
            reporting_modes={},
            records_artifacts=True,
            watches_ignored_files=self.runs_once,
        )
        directory, own_logs = self._reserve_checkout_and_log_paths(commit, "base")
        run_tests = partial(
            baselines.run_baseline, test_env, plan, directory, logs or own_logs, on_command_start
        )
        test_runs = await service_failures.run_on_target(lambda: self._run_with_repeats(run_tests))
        record_timing(self.space, self.race_task, commit, "base", test_runs)
        return test_runs

    async def test_commit(
        self,
        commit: str,
        purpose: str,
        expected_failures: AbstractSet[str] = frozenset(),
        *,
        for_verdict: flaky.Expectation | None = None,
    ) -> TestedTree:
        """Return the result of testing `commit`; `purpose` names the run in logs.

        The failures in `expected_failures` are not rerun. The runs behind a verdict pass
        `for_verdict` instead. A worker takes those from its run cache, which compares environments.
        """
        expectation = for_verdict or flaky.Expectation(failures=expected_failures)
        reuse = None
        if for_verdict and self.commands and self.environments.run_cache:
            reuse = Reuse(expectation.foresees)
        async with self._get_lock(commit):
            cached = self.find_cached_result(commit)
            if cached and (cached.test_runs or not reuse):
                return cached
            first = await self.run_tests_with_modified_files(commit, purpose, reuse=reuse)
            tested = await self.drop_flaky_failures(commit, first, expectation)
            return self._store_result(commit, tested)

    async def test_work_on_base(
        self, base: str, commit: str, work_paths: WorkPaths, logs: str
    ) -> TestedTree:
        """Run the tests of `base` on the work in `commit`, and write the logs to the prefix `logs`.

        The tests run even if their result is known.
        """
        repository, environ = self.space.repository, self.environments.base_env.environ
        mixed = await asyncio.to_thread(
            checkout.build_test_commit, repository, base, commit, work_paths, self.commands, environ
        )
        plan = replace(self._build_test_plan(mixed.commit), base=base, work_paths=work_paths)
        tested = await self._run(plan, "old", logs)
        if tested.suite.failing:
            get_tree = TreeMixer(repository, self.commands, work_paths, environ).get_tree
            edited = await asyncio.to_thread(
                lambda: list_edited_tests(get_tree(mixed.commit), get_tree(commit))
            )
            # A hidden test of the same name fails the candidate.
            intended = IntendedFailures(edited_tests=set() if self._hidden_dirs else edited)
            excused = find_race_excuses(build_suite_run(self._baseline), self.settings)
            expectation = flaky.Expectation(failures=excused, intended=intended)
            tested = await self.drop_flaky_failures(mixed.commit, tested, expectation)
        test_runs = tuple(replace(test_run, test_commit=mixed) for test_run in tested.test_runs)
        return self._store_result(mixed.commit, TestedTree(tested.suite, test_runs))

    async def run_tests_with_modified_files(
        self,
        commit: str,
        purpose: str,
        files: Mapping[str, bytes] | None = None,
        only_tests: Sequence[str] = (),
        commands: Sequence[str] = (),
        *,
        reuse: Reuse | None = None,
    ) -> TestedTree:
        """Test `commit` once, with `files` written over it. Without `reuse`, the tests run.

        `only_tests` limits the run to some tests or test files, and `commands` to some commands.
        """
        plan = replace(
            self._build_test_plan(commit),
            tests=tuple(commands) or self.commands,
            files=files or {},
            only_tests=tuple(only_tests),
        )
        return await self._run(plan, purpose, reuse=reuse)

    async def drop_flaky_failures(
        self,
        commit: str,
        first: TestedTree,
        expectation: flaky.Expectation | None = None,
        scope: Sequence[str] = (),
    ) -> TestedTree:
        """Return `first`, a run of `commit`, without the failures that are flaky.

        `scope` names the test files that the run was limited to.
        """
        if self.runs_once or not first.suite.failing or first.suite.was_interrupted:
            return first
        known = frozenset(known_flaky.load_flaky_tests(self.space))
        expectation = replace(expectation or flaky.Expectation(), known_flaky=known)
        test_runs = list(first.test_runs)
        for index, test_run in enumerate(test_runs):
            run = first.suite.select_command(test_run.command)
            excused = find_known_failures(run, self.settings.excuses) & expectation.failures
            if excused and excused == run.failing:  # even a whole command, which is otherwise rerun
                continue
            commands = list_rerun_commands(first.test_runs, test_run)
            test_runs[index] = await self._confirm(commit, test_run, commands, expectation, scope)
            confirmed = summarize_runs([test_runs[index]]).suite.failing
            if not confirmed.isdisjoint(expectation.must_pass):
                break  # the reruns of later commands could not save the change
        return summarize_runs(test_runs)

    async def _confirm(
        self,
        commit: str,
        first: TestRun,
        commands: Sequence[str],
        expectation: flaky.Expectation,
        scope: Sequence[str],
    ) -> TestRun:
        numbers = itertools.count()

        async def run_again(only_tests: tuple[str, ...]) -> TestRun:
            reuse = Reuse(repeats=f"{first.log} {next(numbers)}")
            tested = await self.run_tests_with_modified_files(
                commit, "rerun", None, only_tests or scope, commands, reuse=reuse
            )
            return tested.test_runs[-1]

        if not scope and first.command in self._baseline:
            test_count = self._baseline[first.command].results.tests
            expectation = replace(expectation, test_count=test_count)
        return await reruns.confirm_run(first, run_again, expectation)

    async def require_working_services(self, target: str) -> None:
        """Raise `environment` if the services do not start on `target`. Raises SetupError."""
        if target not in self.environments.checked_targets:
            logs = self.space.get_run_path(self.race_task or self.compute_notes_name(target))
            await service_failures.require_working_services(
                self.environments, target, self.directory, logs
            )
            self.environments.checked_targets.add(target)

    async def _run(
        self, plan: TestPlan, purpose: str, logs: str = "", reuse: Reuse | None = None
    ) -> TestedTree:
        try:
            test_runs = await service_failures.run_on_candidate(
                lambda: self._reuse_or_run(plan, purpose, logs, reuse),
                self._run_control,
                self.environments,
            )
        except SetupError as error:
            if self.is_clean and error.is_machine_fault:  # offline, the user's packages still work
                self._give_up_clean_runs()
                return await self._run(plan, purpose, logs, reuse)
            return _build_setup_failure(error, plan.tests)
        except ServiceError as error:
            return _build_untested_tree(SuiteRun(setup_error=error.message), plan.tests, error.log)
        return summarize_runs(test_runs)

    def _give_up_clean_runs(self) -> None:
        self.is_clean = False
        if self._full_suite:
            self._full_suite._give_up_clean_runs()  # noqa: SLF001 - the same class

    async def _reuse_or_run(
        self, plan: TestPlan, purpose: str, logs: str, reuse: Reuse | None
    ) -> list[TestRun]:
        cache = self.environments.run_cache
        if cache is None or reuse is None or self._hidden_dirs:  # hidden tests are in no tree
            return await self._run_plan(plan, purpose, logs)

        def is_acceptable(test_runs: Sequence[TestRun]) -> bool:
            suite = summarize_runs(test_runs).suite
            is_outdated = self._was_compared_with_other_target(plan.commit, suite)
            return not is_outdated and all(map(reuse.may_fail, suite.failing))

        test_env = await self.test_environments.prepare(plan.commit)
        notes = self.compute_notes_name(plan.commit)
        self._lease.renew(notes)
        key = await asyncio.to_thread(cache.compute_key, notes, test_env, plan, reuse.repeats)
        # The purpose decides what is observed. A rival's run needs less than a verdict's.
        keys = [f"{key}-{purpose}"]
        if purpose == "rival":
            keys.append(f"{key}-selected")
        return await cache.reuse_or_run(keys, lambda: self._run_plan(plan, purpose), is_acceptable)

    async def _run_with_repeats(self, run: Callable[[], Awaitable[list[TestRun]]]) -> list[TestRun]:
        warn = self.environments.base_env.warn
        return await interruptions.repeat_if_interrupted(run, self.settings.excuses, warn)

    async def _run_plan(self, plan: TestPlan, purpose: str, logs: str = "") -> list[TestRun]:
        return await self._run_with_repeats(lambda: self._run_plan_once(plan, purpose, logs))

    async def _run_plan_once(self, plan: TestPlan, purpose: str, logs: str) -> list[TestRun]:
        if may_layer(plan, purpose):
            async with self.test_environments.prepare_layered(plan.commit) as layered:
                return await self._run_plan_in(layered, plan, purpose, logs)
        test_env = await self._prepare_environment(plan.commit)
        return await self._run_plan_in(test_env, plan, purpose, logs)

    async def _run_plan_in(
        self, test_env: TestEnvironment, plan: TestPlan, purpose: str, logs: str
    ) -> list[TestRun]:
        directory, own_logs = self._reserve_checkout_and_log_paths(plan.commit, purpose)
        logs = logs or own_logs
        first_runs = await runner.run_tests(test_env, plan, directory, logs, self.on_command_start)
        test_runs = [
            await runner.excuse_canary_failure(test_env, plan, directory, logs, test_run)
            for test_run in first_runs
        ]
        is_partial = bool(plan.only_tests)
        record_timing(
            self.space, self.race_task, plan.commit, purpose, test_runs, is_partial=is_partial
        )
        return test_runs

    async def _run_control(self, failure: ServiceError) -> None:
        """Take the services on the target as far as another tree took them before `failure`."""
        services = self.environments.base_env.sandbox.policy.services
        plan = self._build_test_plan(
            self.environments.target or (services.commit if services else "")
        )
        if failure.stage != "run":
            plan = replace(plan, tests=(":",))
        try:
            await self._run_plan(plan, "control")
        except SetupError as error:
            raise WaggleError(
                "environment", f"even on the unchanged code, {error.message}", error.next_step
            ) from error

    async def _prepare_environment(self, commit: str) -> TestEnvironment:
        test_env = await self.test_environments.prepare(commit)
        if not self._hidden_dirs:
            return test_env
        policy = test_env.sandbox.policy
        hidden = tuple(path for path in policy.hidden if path not in self._hidden_dirs)
        sandbox = test_env.sandbox.with_policy(replace(policy, hidden=hidden))
        return replace(test_env, sandbox=sandbox)

    def _get_lock(self, commit: str) -> asyncio.Lock:
        return self._running.setdefault(self.compute_notes_name(commit), asyncio.Lock())

    def _store_result(self, commit: str, tested: TestedTree) -> TestedTree:
        # The network or the machine may recover, so the next request tries again.
        if tested.suite.setup_error or tested.suite.was_interrupted:
            return tested
        if self.race_task is None:
            baselines.save_baseline(self.space, self.compute_notes_name(commit), tested.test_runs)
        return self._cache_result(commit, tested)

    def _cache_result(self, commit: str, tested: TestedTree) -> TestedTree:
        notes = self.compute_notes_name(commit)
        self._tested[notes] = tested
        self._lease.track_files(notes, (test_run.log for test_run in tested.test_runs))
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
            hidden_mounts=self._hidden_dirs,
            reporting_modes={
                command: result.reporting_mode for command, result in self._baseline.items()
            },
        )

    def _reserve_checkout_and_log_paths(self, commit: str, purpose: str) -> tuple[str, str]:
        """Return an unused directory for the checkout and the prefix for its logs."""
        notes = self.space.get_run_path(self.race_task or self.compute_notes_name(commit))
        if self.race_task is None:
            self._lease.create(self.compute_notes_name(commit))
        os.makedirs(notes, exist_ok=True)
        logs = tempfile.mkdtemp(prefix=f"{purpose}-", dir=notes)
        return os.path.join(self.directory, f"test-{os.path.basename(logs)}"), os.path.join(
            logs, "run"
        )


def _require_sandbox(env: TestEnvironment, settings: TestSettings) -> None:
    """Raise `environment` if a command was chosen for a sandbox that `env` no longer has."""
    unknown = [item for item in settings.commands if item in settings.sandbox_only_commands]
    if unknown and not is_enforced(env.sandbox):
        raise WaggleError(
            "environment",
            f"no tests were run, because no sandbox is enforced. waggle took `{unknown[0]}` from "
            "your CI without knowing what it does, and runs it only in a sandbox",
            "Run the command again with the sandbox, or start a new race or worker without it.",
        )


def _build_setup_failure(error: SetupError, commands: Sequence[str]) -> TestedTree:
    """Return the result of a tree whose setup failed, or raise `environment` if it is blameless."""
    if error.is_machine_fault:
        message = f"nothing was tested, because {error.message}"
        raise WaggleError("environment", message, error.next_step) from error
    advice = error.blocker.next_step if error.blocker else ""
    suite = SuiteRun(setup_error=error.message, setup_advice=advice)
    return _build_untested_tree(suite, commands, error.log)


def _build_untested_tree(suite: SuiteRun, commands: Sequence[str], log: str) -> TestedTree:
    ended = ProcessEnd(exit=1, timed_out=False, duration_ms=0)
    return TestedTree(
        suite, tuple(TestRun(command=name, ended=ended, log=log) for name in commands)
    )


def summarize_runs(test_runs: Sequence[TestRun]) -> TestedTree:
    """Return the result of a tree on which `test_runs` ran."""
    results = {test_run.command: baselines.to_command_result(test_run) for test_run in test_runs}
    return TestedTree(build_suite_run(results), tuple(test_runs))
