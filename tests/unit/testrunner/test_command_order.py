"""A command's earlier result stands only if all that it may depend on is the same."""

from __future__ import annotations

import pytest

from waggle.isolation.sandbox.process import ProcessEnd
from waggle.testrunner.runs import results, runner
from waggle.testrunner.runs.reads import FileReads
from waggle.testrunner.suites.command_order import (
    add_earlier_builds,
    list_unaffected_checks,
    select_reusable_runs,
)
from waggle.testrunner.suites.suite_run import CommandResult, build_suite_run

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


def make_suite(*commands):
    """Build a run from words such as `tsc:builds`, `check:reads` and `check:unobserved`."""
    suite = {}
    for command, _, kind in (word.partition(":") for word in commands):
        tracked = frozenset({"test_a.py"} if kind == "reads" else ())
        reads = FileReads(tracked=tracked, may_have_built=kind == "builds")
        suite[command] = CommandResult(
            exit=0,
            results=results.TestResults(tests=int(command == SUITE)),
            reads=(None if kind == "unobserved" else reads,),
        )
    return build_suite_run(suite)


def test_a_build_is_what_left_files_whatever_it_is_called():
    run = make_suite("tsc:builds", "build", "unknown:unobserved", SUITE, "bundle:builds")
    assert add_earlier_builds([SUITE], [run]) == ["tsc", "unknown", SUITE]


@pytest.mark.parametrize(
    ("commands", "edits_tests", "spared"),
    [
        (["djade", SUITE], True, ["djade"]),
        (["hidden:reads", SUITE], False, []),
        ([SUITE, "hidden:unobserved"], False, []),
        (["mypy:reads", SUITE], False, ["mypy"]),
        (["mypy:reads", SUITE], True, []),
        (["tsc:builds", SUITE], False, []),
        ([SUITE, "copy:builds", "hidden"], False, []),
    ],
)
def test_a_check_is_spared_only_if_other_tests_cannot_change_it(commands, edits_tests, spared):
    run = make_suite(*commands)
    assert list_unaffected_checks(run, run, ["test_a.py"], edits_tests=edits_tests) == spared
