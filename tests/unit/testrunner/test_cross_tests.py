"""Which failures of one candidate's tests are evidence against another."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.testrunner.comparison.cross_tests import (
    NewNames,
    classify_new_names,
    list_counted_failures,
)
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.suites.suite_run import CommandResult, SuiteRun, build_suite_run

NAMES = NewNames(private={"_limit", "Invalid"}, owed={"clamp_low"})


def fail_with(message: str, *, is_unloaded: bool = False, passes_alone: bool = False) -> SuiteRun:
    results = replace(
        build_results([("test", "failed")], canaries_ok=True),
        messages={"test": message},
        unloaded={"test": message} if is_unloaded else {},
    )
    result = CommandResult(exit=1, results=results, passed_alone=("test",) if passes_alone else ())
    return build_suite_run({"run": result})


@pytest.mark.parametrize(
    ("message", "is_unloaded", "is_counted"),
    [
        ("assert -1 == 0", False, True),
        ("assert 'Bad' == 'Invalid'", False, True),
        ("AttributeError: 'int' object has no attribute 'strip'", False, True),
        ("AttributeError: module 'dial' has no attribute 'clamp_low'", False, True),
        ("AttributeError: module 'dial' has no attribute '_limit'", False, False),
        ("TypeError: clamp() got an unexpected keyword argument '_limit'", False, False),
        ("dial._limit is not a function", False, False),
        ("ImportError: cannot import name '_limit' from 'dial'", True, False),
        ("it does not build", True, False),
        ("ImportError: cannot import name 'clamp_low' from 'dial'", True, True),
    ],
)
def test_failure_counts_unless_it_needs_a_private_name(
    message: str, *, is_unloaded: bool, is_counted: bool
) -> None:
    failures = list_counted_failures(fail_with(message, is_unloaded=is_unloaded), {"test"}, NAMES)
    assert failures == ({"test": message} if is_counted else {})


def test_failure_does_not_count_if_its_author_fails_too_or_it_passes_alone() -> None:
    assert not list_counted_failures(fail_with("assert 0"), set(), NAMES)
    assert not list_counted_failures(fail_with("assert 0", passes_alone=True), {"test"}, NAMES)


def test_name_is_owed_only_if_the_task_writes_it_as_code_and_the_rival_lacks_it() -> None:
    names = classify_new_names(
        task="To limit old values, add `floor`, ceil(), clamp_low and clampHigh.",
        base="old",
        code="old limit floor ceil clamp_low clampHigh unused",
        tests="old limit floor ceil clamp_low clampHigh",
        rival="old ceil",
    )
    assert names == NewNames(private={"limit"}, owed={"floor", "clamp_low", "clampHigh"})
