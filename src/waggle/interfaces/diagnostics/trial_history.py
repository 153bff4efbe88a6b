"""What the trials of earlier drafts leave for the next one, and the accepted one for workers."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.testrunner.runs.runner import TestEnvironment, TestRun, parse_run_output
from waggle.testrunner.runs.settings import Excuses, TestSettings
from waggle.testrunner.setup.environments import ProvisionalSetups
from waggle.testrunner.suites.command_order import select_reusable_runs
from waggle.testrunner.suites.suite_runner import summarize_runs
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.settings.policy import POLICY_FILE

LOGS = "doctor"
"""The name of the notes that hold the logs, and of the directory of a trial's runs."""
_VARYING_TEXT = re.compile(r"0x[0-9a-f]+|\d+\.\d+|\d{4,}")
"""Addresses, durations, ports and process ids, which differ between runs of the same error."""


class TrialRecord(Struct, frozen=True, kw_only=True):
    """What running one draft produced."""

    test_env: TestEnvironment | None = None
    """The sandbox with its services, and with the files of its setup if that succeeded."""
    test_runs: tuple[TestRun, ...] = ()
    logs: tuple[str, ...] = ()
    """The paths of the output of its setup, services and test commands."""
    failures: frozenset[str] = frozenset()
    """What went wrong, in a form that is equal if the same goes wrong again."""
    unlisted_failures: tuple[str, ...] = ()
    """The failing tests and commands that `known_failures` does not list."""
    key: str = ""
    """Identifies its settings, apart from the test commands."""


class TrialHistory:
    """The trials of the drafts for one commit, whose trees differ only in `.waggle.toml`."""

    def __init__(self, directory: str, setups: ProvisionalSetups) -> None:
        """Keep checkouts and caches below `directory`, which the caller removes."""
        self._directory = directory
        self.setups = setups
        self.latest = TrialRecord()
        self._suites: dict[str, list[tuple[TestRun, ...]]] = {}
        self._environments: dict[str, TestEnvironment] = {}
        self._commands: dict[str, set[str]] = {}
        """Every test command that could write to the build cache of each key."""
        self._seen_logs: dict[str, int] = {}
        self._head = ""

    def start_trial(self, head: str) -> None:
        """Note that a draft is tried on `head`. The user may have committed since the last one."""
        if head != self._head:
            self._suites.clear()
            self._environments.clear()
        self._head = head

    def get_directory(self, test_env: TestEnvironment, settings: TestSettings) -> str:
        """Return where a trial keeps its caches. A draft with other settings gets none of them."""
        return os.path.join(self._directory, _compute_key(test_env, settings))

    def offer_results(self, tests: QueueTests, commit: str, log_dir: str) -> list[str]:
        """Give `tests` the results that its settings cannot change, and return their commands."""
        self._seen_logs = _list_logs(log_dir)
        settings = tests.runner.settings
        key = _compute_key(tests.test_env, settings)
        self._commands.setdefault(key, set()).update(tests.branch_commands)
        suites = self._suites.get(key, [])
        outdated = [run for runs in suites for run in runs if _needs_rerun(run, settings)]
        reused: list[str] = []
        for runner in tests.runners:
            runner.reused_runs = select_reusable_runs(runner.commands, suites, outdated)
            reused += runner.reused_runs
        if {*reused} == {*tests.branch_commands}:  # the same services started for those runs
            tests.runner.environments.checked_targets.add(commit)
        return reused

    def record(
        self, tests: QueueTests, commit: str, log_dir: str, problem: WaggleError | None
    ) -> None:
        """Remember the baseline that `tests` ran on `commit`, which `problem` may have ended."""
        settings = tests.runner.settings
        key = _compute_key(tests.test_env, settings)
        baselines = [runner.latest_baseline for runner in tests.runners]
        suites = [tested.test_runs for tested in baselines if tested]
        self._suites.setdefault(key, []).extend(suites)
        test_env = tests.runner.environments.find_prepared(commit)
        if test_env.prepared or key not in self._environments:
            self._environments[key] = test_env
        test_runs = tuple(test_run for suite in suites for test_run in suite)
        written = _list_logs(log_dir).items() - self._seen_logs.items()
        logs = [*(test_run.log for test_run in test_runs), *sorted(path for path, _ in written)]
        self.latest = TrialRecord(
            test_env=self._environments[key],
            test_runs=test_runs,
            logs=tuple(dict.fromkeys(logs)),
            failures=frozenset(_describe_failures(test_runs, problem)),
            unlisted_failures=_list_unlisted_failures(test_runs, settings.excuses),
            key=key,
        )

    def hand_over(self, accepted: TrialRecord, *, may_replace: bool) -> None:
        """Give workers the caches of the `accepted` trial; see `ProvisionalSetups.publish`."""
        commands = {test_run.command for test_run in accepted.test_runs}
        self.setups.publish(
            os.path.join(self._directory, accepted.key, LOGS),
            may_replace=may_replace,
            # The user reviews only the accepted commands, and any other could have written to it.
            with_build_cache=self._commands.get(accepted.key) == commands,
        )


def _compute_key(test_env: TestEnvironment, settings: TestSettings) -> str:
    """Return the settings, apart from the commands, that can change what a command does."""
    policy = test_env.sandbox.policy
    services = policy.services.declared if policy.services else {}
    parts = (settings.setup, policy.env, policy.ports, services)
    return blake2b(msgspec.json.encode(parts, order="deterministic"), digest_size=6).hexdigest()


def _list_unlisted_failures(test_runs: tuple[TestRun, ...], excuses: Excuses) -> tuple[str, ...]:
    failing = summarize_runs(test_runs).suite.failing
    return tuple(sorted(name for name in failing if not excuses.is_listed(name)))


def _needs_rerun(test_run: TestRun, settings: TestSettings) -> bool:
    """Return whether chance, the time limit or the text of the settings may change `test_run`."""
    if _list_unlisted_failures((test_run,), settings.excuses):
        return True
    ended = test_run.ended
    if ended.timed_out or (settings.timeout_s and ended.duration_ms > settings.timeout_s * 1000):
        return True
    # A formatter or a spell checker may check that file too.
    return test_run.reads is not None and POLICY_FILE in test_run.reads.tracked


def _list_logs(log_dir: str) -> dict[str, int]:
    """Return the time of the last change to each log below `log_dir`."""
    paths = glob.glob(os.path.join(glob.escape(log_dir), "**", "*.log"), recursive=True)
    return {path: os.stat(path).st_mtime_ns for path in paths}


def _describe_failures(
    test_runs: tuple[TestRun, ...], problem: WaggleError | None
) -> Iterator[str]:
    failed = [test_run for test_run in test_runs if test_run.ended.exit]
    for test_run in failed:
        yield _VARYING_TEXT.sub("", parse_run_output(test_run).error_line)
        if test_run.results:
            yield from test_run.results.failing
    if problem and not failed:  # the output of the setup or the service comes last
        yield _VARYING_TEXT.sub("", problem.message.rpartition("\n")[2])
