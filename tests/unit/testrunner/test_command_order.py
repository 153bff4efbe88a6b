"""A command's earlier result stands only if all that it may depend on is the same."""

from __future__ import annotations

import pytest

from waggle.isolation.sandbox.process import ProcessEnd
from waggle.testrunner.runs import results, runner
from waggle.testrunner.suites.command_order import select_reusable_runs

LINT, BUILD, SUITE = "ruff check .", "./build", "pytest"


def make_run(command):
    ended = ProcessEnd(exit=0, timed_out=False, duration_ms=1)
    reported = results.TestResults(tests=1) if command == SUITE else None
    return runner.TestRun(command=command, ended=ended, log=command, results=reported)


@pytest.mark.parametrize(
    ("earlier", "commands", "reused"),
    [
        ([BUILD, SUITE], [BUILD, SUITE], [BUILD, SUITE]),
        ([SUITE], [SUITE, LINT], [SUITE]),
        ([LINT, SUITE], ["mypy .", SUITE], [SUITE]),
        ([BUILD, SUITE], [BUILD, SUITE, LINT], [SUITE]),
        ([BUILD, SUITE], [SUITE], []),
        ([SUITE], [BUILD, SUITE], []),
        ([BUILD, SUITE], [BUILD, "pytest -m slow"], []),
    ],
)
def test_run_is_reused_after_the_same_builds(earlier, commands, reused):
    assert list(select_reusable_runs(commands, [list(map(make_run, earlier))])) == reused


def test_outdated_build_is_repeated_with_what_follows_it():
    runs = [make_run(LINT), make_run(BUILD), make_run(SUITE)]
    assert list(select_reusable_runs([LINT, BUILD, SUITE], [runs], [runs[1]])) == [LINT]
