"""Tell flaky tests from failing ones by running them again.

A failed test is rerun alone, and fails if it never passes. Passing alone is not enough, because a
bug may show only after other tests have run: the test must also pass in a full run, unless it is
known to be flaky. A test that is meant to fail gets fewer reruns. The caller performs the runs, so
these rules can also be simulated.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from collections.abc import Set as AbstractSet

from msgspec import Struct
from msgspec.structs import replace

from waggle.testrunner.ecosystems.reporter_env import TestOutcome
from waggle.testrunner.runs.results import PASSING, build_results
from waggle.testrunner.suites.intended_failures import IntendedFailures, lacks_name
from waggle.testrunner.suites.intermittent import RerunOutcomes
from waggle.testrunner.suites.suite_run import CommandResult

SELECTED_RERUNS_MAX = 5
STEADY_SUITE_RERUNS = 3
"""The reruns of a candidate's failure in a suite in which no test has been flaky yet."""
SHARED_RERUNS_MIN = 2
FULL_RERUNS_MAX = 2
INTENDED_FAILURE_RERUNS = 1

Rerun = Callable[[tuple[str, ...]], Awaitable[CommandResult]]
"""Runs the command again on the named tests, or on all tests if no name is given."""


class Expectation(Struct, frozen=True, kw_only=True):
    """What is known about a command before it runs."""

    failures: AbstractSet[str] = frozenset()
    """The failures that do not count against the tree, and so need no rerun."""
    known_flaky: AbstractSet[str] = frozenset()
    test_count: int = 0
    """How many tests it ran on the baseline."""
    has_load_errors: bool = False
    """Whether test files are expected not to load or build."""
    intended: IntendedFailures = IntendedFailures()
    judges_change: bool = False
    """Whether one failure rejects the tree. On a base, each failure needs certainty of its own."""
    must_pass: AbstractSet[str] = frozenset()
    """Once one of these has failed its reruns, the verdict is certain, and no more are made."""

    def foresees(self, test: str) -> bool:
        """Return whether a failure of `test` is no surprise."""
        return test in self.failures or self.intended.includes(test)

    def count_reruns(self, test: str, message: str, failing_count: int = 1) -> int:
        """Return how many reruns `test`, which failed with `message`, gets to pass once.

        `failing_count` tests have failed in every run so far.
        """
        if test in self.failures or lacks_name(message, self.intended.missing_names):
            return 0
        if test in self.known_flaky:
            return SELECTED_RERUNS_MAX
        if self.intended.includes(test):
            return INTENDED_FAILURE_RERUNS
        if not self.judges_change or self.known_flaky:
            return SELECTED_RERUNS_MAX
        return SHARED_RERUNS_MIN if failing_count > 1 else STEADY_SUITE_RERUNS


async def confirm_failures(
    first: CommandResult, rerun: Rerun, expectation: Expectation
) -> CommandResult:
    """Return `first` without the failures that `rerun` shows to be flaky, which it then names."""
    if _fails_as_a_whole(first, expectation):
        second = await rerun(())
        if not second.was_cut_short and not _fails_as_a_whole(second, expectation):
            first = replace(second, has_flaky_exit=True)
    if not _is_usable(first) or not _list_failing_cases(first) - expectation.failures:
        return first
    return await _Confirmation(first, rerun, expectation).run()


def read_rerun(
    result: CommandResult, earlier: CommandResult, names: AbstractSet[str], whole: str
) -> RerunOutcomes:
    """Return which of `names` pass and fail in `result`, a rerun of the command of `earlier`.

    `whole` is the name of the command itself, which fails if no test accounts for its failure.
    """
    if result.interruption or not _is_usable(result):
        return RerunOutcomes()
    failed = set(result.results.failing)
    if earlier.results.outcomes:
        passed = _list_passing_cases(result)
    else:
        passed = set(names) - failed if _has_full_summary(result, earlier.results.tests) else set()
    if _fails_as_a_whole(result, Expectation(failures=frozenset(earlier.results.failing))):
        failed.add(whole)
    elif not result.was_cut_short:
        passed.add(whole)
    return RerunOutcomes(passed=(passed - failed) & names, failed=failed & names)


def _list_passing_cases(result: CommandResult) -> set[str]:
    return {name for name, outcome in result.results.outcomes.items() if outcome in PASSING}


def _has_full_summary(result: CommandResult, test_count: int) -> bool:
    """Return whether the tests that a summary does not name as failures have run and passed."""
    if not result.exit:
        return True
    return bool(_list_failing_cases(result)) and result.results.tests >= test_count


def _is_usable(result: CommandResult) -> bool:
    """Return whether the outcomes that a run has reported can be believed."""
    reported = result.results
    return not result.timed_out and not reported.refusal and reported.canaries_ok is not False


def _list_failing_cases(result: CommandResult) -> set[str]:
    reported = result.results
    names_all_failures = len(reported.failing) == reported.fails
    return set(reported.failing) - reported.unloaded.keys() if names_all_failures else set()


def _fails_as_a_whole(result: CommandResult, expectation: Expectation) -> bool:
    """Return whether a run has a failure that no test can be rerun for."""
    if not result.exit or not _is_usable(result):
        return False
    if unloaded := result.results.unloaded.keys():
        return not expectation.has_load_errors and bool(unloaded - expectation.failures)
    if result.was_cut_short:  # an excused failure does not explain that
        return not _list_failing_cases(result) - expectation.failures
    return not _list_failing_cases(result)


class _Confirmation:
    """The reruns of one command whose first run has failing tests."""

    def __init__(self, first: CommandResult, rerun: Rerun, expectation: Expectation) -> None:
        self._rerun = rerun
        self._expectation = expectation
        self._first = first
        self._outcomes = dict(first.results.outcomes) or dict.fromkeys(
            first.results.failing, "failed"
        )
        """The best outcome of each test in a full run."""
        self._messages = dict(first.results.messages)
        self._ever_failed = _list_failing_cases(first)
        self._failed_again: set[str] = set()
        self._passed_alone: set[str] = set()
        self._failed_alone: set[str] = set()
        self._reruns = Counter[str]()
        self._full_reruns = 0
        self._test_count = first.results.tests
        self._incomplete = first.results.incomplete
        """Why the first run did not reach its end, until a full rerun has."""
        self._has_succeeded = False
        """Whether a rerun exited with 0. Until then, something besides the tests may be failing."""

    async def run(self) -> CommandResult:
        while True:
            await self._rerun_alone(self._list_suspects() - self._passed_alone)
            if self._full_reruns >= FULL_RERUNS_MAX or not self._needs_full_run():
                return self._build_result()
            if not self._first.results.outcomes:  # then this is the only kind of rerun
                self._reruns.update(self._list_suspects())
            self._add_full_run(await self._rerun_and_note_failures(()))

    async def _rerun_and_note_failures(self, names: tuple[str, ...]) -> CommandResult:
        result = await self._rerun(names)
        self._failed_again |= self._ever_failed.intersection(result.results.failing)
        return result

    def _list_failing(self) -> set[str]:
        """Return the tests that have not been shown to be flaky."""
        known_flaky = self._expectation.known_flaky
        return {
            name
            for name, outcome in self._outcomes.items()
            if outcome == "failed" and not (name in self._passed_alone and name in known_flaky)
        }

    def _list_suspects(self) -> set[str]:
        """Return the failing tests that count against the tree and may yet turn out to be flaky."""
        failing_cases = self._list_failing() & self._ever_failed
        return failing_cases - self._expectation.failures - self._failed_alone

    def _needs_full_run(self) -> bool:
        if self._list_suspects():
            return True
        if self._failed_alone:
            return False
        # A runner without a reporter may bail out unnoticed.
        was_cut_short = bool(self._incomplete) or self._test_count < self._expectation.test_count
        return was_cut_short or not (self._has_succeeded or self._list_failing())

    async def _rerun_alone(self, names: set[str]) -> None:
        while names := self._drop_confirmed(names):
            if not self._first.results.outcomes:  # without a reporter, nothing can select tests
                return
            if self._full_reruns >= FULL_RERUNS_MAX:
                break
            self._reruns.update(names)
            result = await self._rerun_and_note_failures(tuple(sorted(names)))
            ran_all_tests = result.results.tests >= self._test_count > len(names)
            if ran_all_tests and not self._incomplete:  # otherwise their number is not known
                self._add_full_run(result)
            passed = self._list_passed(result) & names
            self._has_succeeded |= bool(passed) and not result.exit
            self._passed_alone |= passed
            names -= passed
            if result.timed_out:
                break
        self._failed_alone |= names

    def _drop_confirmed(self, names: set[str]) -> set[str]:
        """Record those of `names` that have used their reruns as failed, and return the others."""
        known_flaky = self._expectation.known_flaky | self._passed_alone
        expectation = replace(self._expectation, known_flaky=known_flaky)
        for name in names:
            allowed = expectation.count_reruns(name, self._messages.get(name, ""), len(names))
            if self._reruns[name] >= allowed:
                self._failed_alone.add(name)
        return names - self._failed_alone

    def _list_passed(self, result: CommandResult) -> set[str]:
        if not _is_usable(result):
            return set()
        if self._first.results.outcomes:
            return _list_passing_cases(result)
        if _has_full_summary(result, self._test_count):
            return self._outcomes.keys() - set(result.results.failing)
        return set()

    def _add_full_run(self, result: CommandResult) -> None:
        self._full_reruns += 1
        if not _is_usable(result) or result.results.canaries_ok != self._first.results.canaries_ok:
            return
        passed = self._list_passed(result)
        self._outcomes = {
            **result.results.outcomes,
            **self._outcomes,
            **dict.fromkeys(passed, "passed"),
        }
        self._messages = {**result.results.messages, **self._messages}
        self._ever_failed |= _list_failing_cases(result) & self._outcomes.keys()
        self._failed_alone -= passed
        if result.results.tests and not result.was_cut_short:  # a build error runs no test at all
            self._incomplete = ""
        self._test_count = max(self._test_count, result.results.tests)
        self._has_succeeded |= not result.exit

    def _build_result(self) -> CommandResult:
        first, failing = self._first, self._list_failing()
        flaky = self._ever_failed - failing
        first = replace(first, passed_alone=tuple(sorted(failing & self._passed_alone)))
        if not flaky:
            return first
        if first.results.outcomes:
            outcomes: dict[str, TestOutcome] = {**self._outcomes, **dict.fromkeys(flaky, "passed")}
            reported = build_results(outcomes.items(), canaries_ok=first.results.canaries_ok)
        else:
            reported = replace(first.results, fails=len(failing), failing=tuple(sorted(failing)))
        messages = {name: text for name, text in self._messages.items() if name in failing}
        has_passed = self._has_succeeded and not failing and not self._incomplete
        reported = replace(
            reported,
            unloaded=first.results.unloaded,
            messages=messages,
            skip_reasons=first.results.skip_reasons,
            incomplete=self._incomplete,
            silent_packages=first.results.silent_packages,
        )
        return replace(
            first,
            exit=0 if has_passed else first.exit,
            results=reported,
            flaky=tuple(sorted(flaky)),
            failed_again=tuple(sorted(flaky & self._failed_again)),
        )
