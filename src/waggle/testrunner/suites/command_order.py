"""Which commands test, and which build for later ones, as their runs have shown. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from waggle.testrunner.ecosystems.inspection.runners import is_static_check
from waggle.testrunner.runs.reads import drop_assumed_reads, merge_reads
from waggle.testrunner.runs.runner import TestRun
from waggle.testrunner.suites.baselines import to_command_result
from waggle.testrunner.suites.suite_run import CommandResult, SuiteRun


def list_test_commands(run: SuiteRun) -> list[str]:
    """Return the commands that reported tests in `run`.

    If none did, any command may be the suite, except for a known linter.
    """
    reporting = [command for command, result in run.commands.items() if _has_tests(result)]
    return reporting or [command for command in run.commands if not is_static_check(command)]


def add_earlier_builds(commands: Collection[str], runs: Sequence[SuiteRun]) -> list[str]:
    """Return `commands` in their order, after those that may have built for them in `runs`."""
    needed: list[str] = []
    for command in reversed(list(runs[0].commands)):
        if command in commands or (needed and _is_build(command, runs)):
            needed.insert(0, command)
    return needed


def list_passed_checks(base: SuiteRun, selected: SuiteRun) -> list[str]:
    """Return the commands whose pass in `selected`, a run of some tests, holds for its whole tree.

    Nothing selects the tests of a command that reports none, so it has run in full.
    """
    return _drop_needed_builds(_list_passed_without_tests(base, selected), base, selected)


def list_unaffected_checks(
    base: SuiteRun, own: SuiteRun, test_files: Collection[str], *, edits_tests: bool
) -> list[str]:
    """Return the commands whose pass in `own` also holds with other versions of `test_files`.

    A command that reports no tests may still run some, so it must not have read those files. A
    known linter may have, unless the candidate `edits_tests`: it checks the types in the old ones.
    """
    unaffected = set()
    for command in _list_passed_without_tests(base, own):
        reads = drop_assumed_reads(merge_reads(own.commands[command].reads))
        is_unread = reads and not reads.from_setup and reads.tracked.isdisjoint(test_files)
        # An earlier build may have copied or compiled the files for it.
        is_independent = is_unread and add_earlier_builds([command], (base, own)) == [command]
        if is_independent or (is_static_check(command) and not edits_tests):
            unaffected.add(command)
    return _drop_needed_builds(unaffected, base, own)


def _list_passed_without_tests(base: SuiteRun, own: SuiteRun) -> set[str]:
    return {
        command
        for command, result in own.commands.items()
        if not (result.exit or _has_tests(result) or _has_tests(base.commands[command]))
    }


def _drop_needed_builds(spared: set[str], base: SuiteRun, own: SuiteRun) -> list[str]:
    """Return the `spared` commands, except those that build for a command that has to run."""
    needed = add_earlier_builds(own.commands.keys() - spared, (base, own))
    return [command for command in own.commands if command not in needed]


def _has_tests(result: CommandResult) -> bool:
    results = result.results
    return bool(results.tests or results.outcomes or results.failing or results.unnamed_skips)


def _is_build(command: str, runs: Iterable[SuiteRun]) -> bool:
    results = (run.commands[command] for run in runs if command in run.commands)
    return any(_may_have_built(command, result) for result in results)


def _may_have_built(command: str, result: CommandResult) -> bool:
    if _has_tests(result):
        return False
    reads = merge_reads(result.reads)
    return reads.may_have_built if reads else not is_static_check(command)


def _may_build(test_run: TestRun) -> bool:
    return _may_have_built(test_run.command, to_command_result(test_run))


def _list_earlier_builds(test_runs: Sequence[TestRun], test_run: TestRun) -> list[str]:
    earlier = test_runs[: test_runs.index(test_run)]
    return [run.command for run in earlier if _may_build(run)]


def list_rerun_commands(test_runs: Sequence[TestRun], test_run: TestRun) -> list[str]:
    """Return the command of `test_run`, after the earlier ones that may build what it needs."""
    return [*_list_earlier_builds(test_runs, test_run), test_run.command]


def select_reusable_runs(
    commands: Sequence[str], earlier: Iterable[Sequence[TestRun]], outdated: Iterable[TestRun] = ()
) -> dict[str, TestRun]:
    """Return the runs in the `earlier` suites, except `outdated` ones, that stand for `commands`.

    A run stands if the same builds came before it. A build is repeated if a later command runs.
    """
    outdated_logs = {test_run.log for test_run in outdated}
    known = {
        tuple(list_rerun_commands(test_runs, test_run)): test_run
        for test_runs in earlier
        for test_run in test_runs
        if test_run.log not in outdated_logs
    }
    reusable: dict[str, TestRun] = {}
    builds: list[str] = []
    is_build_unknown = False
    for command in commands:
        test_run = None if is_build_unknown else known.get((*builds, command))
        if test_run is None:
            for build in builds:
                reusable.pop(build, None)
            is_build_unknown = is_build_unknown or not is_static_check(command)
            continue
        reusable[command] = test_run
        if _may_build(test_run):
            builds.append(command)
    return reusable
