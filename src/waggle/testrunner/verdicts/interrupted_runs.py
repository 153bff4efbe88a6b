"""What follows for a verdict from runs that were killed or met a full disk. Pure.

Such a run is never one side of a comparison: a test that it lacks or fails may be the machine's.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites.suite_run import (
    SuiteRun,
    explain_interruption,
    format_command_as_test_name,
    list_repeats,
)

_RUNS_WITHOUT_CHANGE = ("base", "target_base", "target_start")
_RUNS_OF_OLD_TESTS = ("old", "target")


def explain_missing_comparison[Name: str](runs: Mapping[Name, SuiteRun], excuses: Excuses) -> str:
    """Return the reason to hold a change if a run that it is compared with was interrupted."""
    if cause := _find_interruption(runs, _RUNS_WITHOUT_CHANGE, excuses):
        return f"was not compared with the code before it: {cause}"
    if cause := _find_interruption(runs, _RUNS_OF_OLD_TESTS, excuses):
        return f"was not run against the existing tests to their end: {cause}"
    return ""


def _find_interruption[Name: str](
    runs: Mapping[Name, SuiteRun], names: Collection[str], excuses: Excuses
) -> str:
    for run in (run for name, run in runs.items() if name in names):
        for command, result in run.commands.items():
            if result.interruption and not excuses.is_listed(format_command_as_test_name(command)):
                return explain_interruption(run.select_command(command))
    return ""


def list_interruption_caveats[Name: str](runs: Mapping[Name, SuiteRun]) -> list[str]:
    """Return a caveat for each command that was interrupted in a run with part of the change."""
    caveats = []
    for name, run in runs.items():
        if name not in _RUNS_WITHOUT_CHANGE:
            caveats += [explain_interruption(run), *list_repeats(run)]
    return list(filter(None, caveats))
