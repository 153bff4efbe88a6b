"""The result of running all test commands on one tree, and comparisons of two results. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import cached_property

from msgspec import Struct

from waggle.testrunner.ecosystems.reporter_env import TestOutcome
from waggle.testrunner.runs import results
from waggle.testrunner.runs.reads import FileReads
from waggle.testrunner.runs.reporting import WITH_CANARIES, ReportingMode
from waggle.testrunner.runs.results import PASSING, TestResults
from waggle.testrunner.runs.settings import Excuses, TestSettings

_NOT_RUN = frozenset({"skipped", "xfailed"})
_SIGNAL_STATUSES = range(128 + 1, 128 + 32)
"""How a shell or a sandbox reports that a signal has ended a program."""


class CommandResult(Struct, frozen=True, kw_only=True):
    """The result of one test command."""

    exit: int
    results: TestResults = TestResults()
    timed_out: bool = False
    reporting_mode: ReportingMode = WITH_CANARIES
    reads: tuple[FileReads | None, ...] = ()
    """The files that each run behind this result read; None where that could not be observed."""
    flaky: tuple[str, ...] = ()
    """The tests that failed and then passed. They count as passed."""
    failed_again: tuple[str, ...] = ()
    """Those of them that failed more than once."""
    passed_alone: tuple[str, ...] = ()
    """The failing tests that passed on their own. They depend on other tests, or are flaky."""
    has_flaky_exit: bool = False
    """Whether the command first failed as a whole, and this is the result of its second run."""
    interruption: str = ""
    """What the machine may have done to it, even when it was repeated; see interruptions.py."""
    repeated_after: str = ""
    """The interruption of the earlier run that this one replaces."""

    @property
    def was_cut_short(self) -> bool:
        """Whether it timed out, or a runner did not reach its end. Other tests may then fail."""
        return self.timed_out or bool(self.results.incomplete)

    @property
    def was_killed(self) -> bool:
        """Whether a signal ended it. Some runners exit with the number of their failures."""
        return self.exit < 0 or (self.exit in _SIGNAL_STATUSES and self.exit != self.results.fails)


class SuiteRun(Struct, frozen=True, kw_only=True, dict=True):
    """The results of all test commands on one tree."""

    commands: Mapping[str, CommandResult] = {}
    outcomes: Mapping[str, TestOutcome] = {}
    """The outcome of each test by name.

    A command that names no test, fails without naming a failing one, or was cut short appears as a
    test of its own; see `format_command_as_test_name`.
    """
    setup_error: str = ""
    """Why the tree's environment could not be set up; then no command ran."""
    setup_advice: str = ""
    """What to do about that, if the output points to the sandbox or the machine."""
    is_derived: bool = False
    """Whether it was put together from two runs, so that the tree was never tested as a whole."""

    @cached_property
    def sorted_names(self) -> list[str]:
        """The names of all tests, sorted."""
        return sorted(self.outcomes)

    @property
    def failing(self) -> frozenset[str]:
        """The names of the failing tests."""
        return frozenset(name for name, outcome in self.outcomes.items() if outcome == "failed")

    @property
    def unloaded(self) -> frozenset[str]:
        """The test files, modules and packages that failed to load or build."""
        return frozenset().union(*(result.results.unloaded for result in self.commands.values()))

    @property
    def failing_cases(self) -> frozenset[str]:
        """The failing tests that ran, as opposed to whole commands and files that failed."""
        return self.failing - self.unloaded - set(map(format_command_as_test_name, self.commands))

    @property
    def passing(self) -> frozenset[str]:
        """The names of the passing tests."""
        return frozenset(name for name, outcome in self.outcomes.items() if outcome in PASSING)

    @property
    def flaky(self) -> frozenset[str]:
        """The tests and commands that failed and then passed."""
        whole = (command for command, result in self.commands.items() if result.has_flaky_exit)
        tests = (name for result in self.commands.values() for name in result.flaky)
        return frozenset((*map(format_command_as_test_name, whole), *tests))

    @property
    def failed_again(self) -> frozenset[str]:
        """The flaky tests that failed more than once."""
        return frozenset().union(*(result.failed_again for result in self.commands.values()))

    @property
    def passed_alone(self) -> frozenset[str]:
        """The failing tests that passed on their own."""
        return frozenset().union(*(result.passed_alone for result in self.commands.values()))

    @property
    def not_run(self) -> frozenset[str]:
        """The names of the tests that are skipped or expected to fail."""
        return frozenset(name for name, outcome in self.outcomes.items() if outcome in _NOT_RUN)

    @property
    def is_complete(self) -> bool:
        """Whether every command started and ran to its end, so that a missing test is a fact."""
        if self.setup_error or self.was_interrupted:
            return False
        return not any(
            result.was_cut_short or result.was_killed for result in self.commands.values()
        )

    @property
    def was_interrupted(self) -> bool:
        """Whether a command was killed or met a full disk, even when it was repeated."""
        return any(result.interruption for result in self.commands.values())

    @property
    def incomplete_commands(self) -> list[str]:
        """The commands in which a runner did not reach its end."""
        return [name for name, command in self.commands.items() if command.results.incomplete]

    @property
    def reported_names(self) -> list[str]:
        """The names of the tests that a runner has reported one by one."""
        return [name for result in self.commands.values() for name in result.results.outcomes]

    def select_command(self, command: str) -> SuiteRun:
        """Return the result of `command` alone."""
        return build_suite_run({command: self.commands[command]})

    def list_reads(self) -> list[FileReads]:
        """Return what each run of a command read, where that is known."""
        return [reads for result in self.commands.values() for reads in result.reads if reads]

    def count_tests(self, excluded_commands: Collection[str] = ()) -> int:
        """Return how many tests ran, as far as the runners report it."""
        return sum(
            result.results.tests
            for command, result in self.commands.items()
            if command not in excluded_commands
        )


def format_command_as_test_name(command: str) -> str:
    """Return the name under which a whole command counts as one test."""
    return f"`{command}`"


def build_suite_run(commands: Mapping[str, CommandResult]) -> SuiteRun:
    """Combine the results of `commands`; a test that several of them run counts at its worst."""
    outcomes: dict[str, TestOutcome] = {}
    for command, result in commands.items():
        for name, outcome in _list_outcomes(command, result).items():
            outcomes[name] = min(
                outcome, outcomes.get(name, outcome), key=results.WORST_FIRST.index
            )
    return SuiteRun(commands=commands, outcomes=outcomes)


def _list_outcomes(command: str, result: CommandResult) -> dict[str, TestOutcome]:
    reported = result.results
    outcomes = dict(reported.outcomes)
    if not outcomes and result.exit and len(reported.failing) == reported.fails:
        # The runner only printed a summary, but that names every failure.
        outcomes = dict.fromkeys(reported.failing, "failed")
    if result.was_cut_short or (result.exit and "failed" not in outcomes.values()):
        outcomes[format_command_as_test_name(command)] = "failed"
    elif not outcomes:
        outcomes[format_command_as_test_name(command)] = "passed"
    return outcomes


def find_known_failures(baseline: SuiteRun, excuses: Excuses) -> frozenset[str]:
    """Return the failures of `baseline` that `known_failures` lists.

    A listed test that passes there is not among them, so no change may break it.
    """
    return frozenset(filter(excuses.is_known_failure, baseline.failing))


def find_race_excuses(baseline: SuiteRun, settings: TestSettings) -> frozenset[str]:
    """Return the failures of `baseline` that a candidate of a race may keep.

    A race excuses only known failures, and not even those if fixing them is evidently its task:
    nothing passes, or they are in a command that it has instead of the project's.
    """
    if not baseline.passing:
        return frozenset()
    excused = find_known_failures(baseline, settings.excuses)
    for command in baseline.commands:
        if settings.project_commands and command not in settings.project_commands:
            excused -= baseline.select_command(command).failing
    return excused


def find_excusable_failures(baseline: SuiteRun, excuses: Excuses) -> frozenset[str]:
    """Return the failures of `baseline` that later trees may keep.

    Unless `excuses` lists it, that is only a named test that ran. A command or a test file that
    fails as a whole could be hiding any number of new failures. Whether such a tree lands without a
    review is decided in excuses.py.
    """
    listed = frozenset(filter(excuses.is_listed, baseline.failing))
    return listed | baseline.failing_cases if excuses.is_automatic else listed


def find_expected_failures(baseline: SuiteRun, excuses: Excuses) -> frozenset[str]:
    """Return the failures of `baseline` that are excused without a rerun.

    A test that passed alone there is excused only if it still does.
    """
    doubtful = {name for name in baseline.passed_alone if not excuses.is_listed(name)}
    return find_excusable_failures(baseline, excuses) - doubtful


def find_new_failures(baseline: SuiteRun, run: SuiteRun, excuses: Excuses) -> frozenset[str]:
    """Return the tests that fail in `run` and that `baseline` does not excuse.

    Failures under new names are excused if at least as many of the baseline's failing tests are
    gone, because they may be the same tests, renamed.
    """
    excused = find_expected_failures(baseline, excuses)
    excused |= find_excusable_failures(baseline, excuses) & run.passed_alone
    # A part of a goal's work can make its test file load, before all of that file's tests pass.
    unloaded = Excuses(expected=tuple(filter(excuses.is_expected, baseline.unloaded)))
    excused |= set(filter(unloaded.is_expected, run.failing - baseline.outcomes.keys()))
    new_failures = run.failing - excused
    known_names = baseline.outcomes.keys() | set(map(format_command_as_test_name, run.commands))
    if any(map(_is_summary_only, run.commands.values())):  # missing and passing look the same there
        return new_failures
    missing = {name for name in excused - run.outcomes.keys() if not _was_fixed(name, run)}
    if new_failures.isdisjoint(known_names | run.unloaded) and len(new_failures) <= len(missing):
        return frozenset()
    return new_failures


def find_fixed_tests(baseline: SuiteRun, run: SuiteRun) -> frozenset[str]:
    """Return the tests that always fail in `baseline`, and pass in `run` without being flaky."""
    names = baseline.failing - baseline.passed_alone - run.flaky
    fixed = frozenset(name for name in names if _was_fixed(name, run))
    return prefer_named_tests(fixed, baseline)


def prefer_named_tests(names: frozenset[str], run: SuiteRun) -> frozenset[str]:
    """Return `names` without each command that is cut short in `run` and has a test among them."""
    explained = {
        format_command_as_test_name(command)
        for command, result in run.commands.items()
        if result.results.incomplete and not names.isdisjoint(result.results.failing)
    }
    return names - explained


def explain_unfinished_run(run: SuiteRun, failures: Collection[str]) -> str:
    """Return how a command among `failures` was cut short in `run`, or "" if none was."""
    for command, result in run.commands.items():
        name = format_command_as_test_name(command)
        if name in failures and result.timed_out:
            return f"{name} timed out"
        if name in failures and result.results.incomplete:
            return f"{name} did not finish: {result.results.incomplete}"
    return ""


def explain_interruption(run: SuiteRun) -> str:
    """Return which command of `run` was killed or met a full disk, or "" if none."""
    for command, result in run.commands.items():
        if result.interruption:
            name = format_command_as_test_name(command)
            return f"{name} {result.interruption}, even after two repeats"
    return ""


def list_repeats(run: SuiteRun) -> list[str]:
    """Return a clause for each command of `run` that finished only when it was repeated."""
    return [
        f"{format_command_as_test_name(command)} {result.repeated_after}, and was repeated"
        for command, result in run.commands.items()
        if result.repeated_after and not result.interruption
    ]


def _was_fixed(name: str, run: SuiteRun) -> bool:
    if name in run.outcomes:
        return run.outcomes[name] in PASSING
    for command, result in run.commands.items():
        # Neither a whole command nor a test of a summary-only runner is listed when it passes.
        if not result.exit and (
            name == format_command_as_test_name(command) or _is_summary_only(result)
        ):
            return True
    return results.contains_tests_of(run.sorted_names, name)


def _is_summary_only(result: CommandResult) -> bool:
    return not result.results.outcomes and result.results.tests > 0


def find_broken_or_missing_tests(baseline: SuiteRun, run: SuiteRun) -> frozenset[str]:
    """Return the tests of `baseline` that newly fail in `run`, or no longer run there."""
    if run.setup_error:
        return baseline.passing
    lost = set(run.failing & baseline.passing)
    for command, before in baseline.commands.items():
        after = run.commands[command]
        comparison = results.compare_results(before.results, after.results)
        lost.update(comparison.broken)
        is_worse = comparison.breaks or comparison.is_invalid or (after.exit and not before.exit)
        if is_worse and not comparison.broken:
            lost.add(format_command_as_test_name(command))
    return frozenset(lost)


def fail_only_by_exit_status(names: Collection[str], run: SuiteRun) -> bool:
    """Return whether all `names` are commands that fail in `run` although their tests all pass."""
    commands = {
        format_command_as_test_name(command)
        for command, result in run.commands.items()
        if result.exit and result.results.outcomes and not result.results.fails
    }
    return run.is_complete and commands.issuperset(names)


def explain_invalid_run(baseline: SuiteRun, run: SuiteRun) -> str:
    """Return why `run` proves nothing although `baseline` did, or "" if it is valid."""
    if run.was_interrupted and not baseline.was_interrupted:  # an excused failure would hide that
        return explain_interruption(run)
    return _explain_invalid_command(baseline, run)


def _explain_invalid_command(baseline: SuiteRun, run: SuiteRun) -> str:
    for command, result in run.commands.items():
        before, after = baseline.commands[command], result.results
        if before.results.tests and not after.tests and (result.exit or before.results.outcomes):
            return f"{format_command_as_test_name(command)} ran no tests"
        if before.results.canaries_ok and not after.canaries_ok:
            return (
                f"{format_command_as_test_name(command)} did not correctly run the extra tests "
                "that waggle adds to detect a rigged test runner"
            )
        if result.was_killed and result.exit != before.exit:  # an excused failure would hide that
            return f"{format_command_as_test_name(command)} was ended by a signal"
        if packages := _list_abandoned_packages(before.results, after):
            return f"the package {packages[0]} exited with 0 before its first test"
        ignored_before = not before.exit and before.results.fails >= after.fails
        if not result.exit and after.outcomes and after.fails and not ignored_before:
            return f"{format_command_as_test_name(command)} exited with 0 although tests failed"
    return ""


def _list_abandoned_packages(before: TestResults, after: TestResults) -> list[str]:
    """Return the packages that have tests in `before`, and exited with 0 without any in `after`."""
    packages = {name.partition("::")[0] for name in before.outcomes if "::" in name}
    return [name for name in after.silent_packages if name in packages]
