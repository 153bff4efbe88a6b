"""Which test commands depend on those before them in the same checkout. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from waggle.testrunner.ecosystems.inspection.runners import is_static_check
from waggle.testrunner.runs.runner import TestRun


def _may_build(test_run: TestRun) -> bool:
    return not (test_run.results or is_static_check(test_run.command))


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
