"""Perform the reruns that the rules in intermittent.py ask for."""

from __future__ import annotations

from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from functools import partial

from waggle.base.utils.text import WITHHELD_TEXT
from waggle.core.log.space import LocalSpace
from waggle.core.votes.doubts import Doubt, make_doubt
from waggle.core.votes.verdicts import Verdict
from waggle.testrunner.suites import flaky, intermittent, known_flaky
from waggle.testrunner.suites.command_order import add_earlier_builds
from waggle.testrunner.suites.intermittent import Rerun, RerunOutcomes, Suspects
from waggle.testrunner.suites.suite_run import SuiteRun, format_command_as_test_name
from waggle.testrunner.suites.suite_runner import SuiteRunner


class SuspectRuns:
    """Reruns single tests of a run, on its own tree or on others. No cached run is used."""

    def __init__(self, runner: SuiteRunner, commit: str, run: SuiteRun) -> None:
        """Take the commands and their tests from `run`, which is the result of `commit`."""
        self._runner = runner
        self._commit = commit
        self._run = run

    async def list_suspects(self, names: AbstractSet[str], target: str) -> Suspects:
        """Return those of `names` that may be intermittent here, and are not flaky on `target`."""
        if not names:
            return {}
        space = self._runner.space
        present = {
            name for command in self._run.commands for name in self._select_tests(command, names)
        }
        known = set(known_flaky.load_flaky_tests(space))
        suspects = await intermittent.list_suspects(
            self.on_commit(self._commit), present, self._run.failed_again, known
        )
        remaining = await intermittent.drop_flaky_suspects(self.on_commit(target), suspects)
        known_flaky.remember_flaky_tests(space, suspects.keys() - remaining.keys())
        return remaining

    def on_commit(self, commit: str) -> Rerun:
        """Return the function that reruns tests on `commit`."""
        return partial(self._rerun, commit)

    def _select_tests(self, command: str, names: AbstractSet[str]) -> set[str]:
        """Return those of `names` that belong to `command`, which includes its own name."""
        result = self._run.commands[command]
        own = {*result.results.outcomes, *result.flaky, format_command_as_test_name(command)}
        if result.results.tests and not result.results.outcomes:
            # A summary does not name what passes, so it may have any test that no command names.
            own |= names - self._run.outcomes.keys() - self._run.flaky
        return own & names

    async def _rerun(self, commit: str, names: AbstractSet[str]) -> RerunOutcomes:
        passed, failed, duration_ms = set[str](), set[str](), 0
        for command, earlier in self._run.commands.items():
            tests = self._select_tests(command, names)
            if not tests:
                continue
            whole = format_command_as_test_name(command)
            can_select = earlier.results.outcomes and whole not in tests
            tested = await self._runner.run_tests_with_modified_files(
                commit,
                "rerun",
                only_tests=sorted(tests) if can_select else (),
                commands=add_earlier_builds([command], [self._run]),
            )
            duration_ms += sum(test_run.ended.duration_ms for test_run in tested.test_runs)
            if result := tested.suite.commands.get(command):  # otherwise the setup has failed
                outcomes = flaky.read_rerun(result, earlier, tests, whole)
                passed |= outcomes.passed
                failed |= outcomes.failed
        return RerunOutcomes(passed=passed, failed=failed, duration_ms=duration_ms)


def make_intermittent_doubt(space: LocalSpace, names: Iterable[str]) -> Doubt:
    """Return the doubt about the tests `names`, without a name that must not enter the log."""
    safe = {WITHHELD_TEXT if space.scan_for_secrets(name, place="name") else name for name in names}
    return make_doubt("intermittent_tests", sorted(safe))


def list_intermittent_doubts(verdict: Verdict | None) -> tuple[Doubt, ...]:
    """Return the doubts of `verdict` that are about intermittent tests."""
    doubts = verdict.doubts if verdict else ()
    return tuple(doubt for doubt in doubts if doubt.code == "intermittent_tests")


def list_intermittent_tests(verdict: Verdict | None) -> frozenset[str]:
    """Return the tests that the candidate with `verdict` may have made intermittent."""
    return frozenset(name for doubt in list_intermittent_doubts(verdict) for name in doubt.names)
