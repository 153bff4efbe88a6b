"""Skipped tests are counted, and a file is named only if nothing ran in it."""

from __future__ import annotations

import pytest

from waggle.core.votes.skipped_tests import FILES_MAX, describe_skipped_tests
from waggle.testrunner.runs import results
from waggle.testrunner.runs.output_parser import parse_summary
from waggle.testrunner.runs.reporting.tap import parse_tap
from waggle.testrunner.suites.skips import find_skipped_tests
from waggle.testrunner.suites.suite_run import CommandResult, build_suite_run


def describe(*commands: results.TestResults) -> str:
    run = {str(n): CommandResult(exit=0, results=item) for n, item in enumerate(commands)}
    skipped = find_skipped_tests(build_suite_run(run))
    return describe_skipped_tests(skipped) if skipped else ""


@pytest.mark.parametrize(
    ("ran", "skipped", "file"),
    [
        ("a.py::one", "b.py::one", "b.py"),
        ("a.py::one", "a.py::two", ""),
        ("shop::unit adds", "shop::orders lists", "shop::orders"),
        ("t.test_a.A.test_1", "t.test_b.B.test_1", "t.test_b"),
        ("t.test_a.A.test_1", "t.test_a.A.test_2", ""),
        ("t.test_a.A.test_1", "t.test_a.B.test_1", ""),
        ("t.test_a.A.test_1", "t.test_b.B", "t.test_b"),
        ("p.t.test_a.A.test_1", "p.t.test_b", "p.t.test_b"),
        ("test_a.A.test_1", "unittest.loader.ModuleSkipped.test_b", "test_b"),
        ("com.shop.UnitTest.adds", "com.shop.OrdersTest.lists", "com.shop.OrdersTest"),
        ("com.shop.UnitTest.adds", "com.shop.UnitTest.lists", ""),
    ],
)
def test_a_file_is_named_only_if_nothing_ran_in_it(ran: str, skipped: str, file: str) -> None:
    reported = results.TestResults(
        outcomes={ran: "passed", skipped: "skipped"}, skip_reasons={skipped: "no\nengine"}
    )
    named = f"; nothing ran in {file} (no engine)" if file else ""
    assert describe(reported) == f"1 test skipped{named}"


def test_what_another_command_runs_is_not_skipped() -> None:
    skipping = results.TestResults(outcomes={"a.py::one": "skipped"}, skip_reasons={"b.py": ""})
    running = results.TestResults(outcomes={"a.py::one": "passed", "b.py::one": "xfailed"})
    assert describe(skipping) == "2 tests skipped; nothing ran in a.py, b.py"
    assert not describe(skipping, running)


def test_files_beyond_the_limit_are_still_counted() -> None:
    names = [f"{n:02}.py::one" for n in range(FILES_MAX + 5)]
    reported = results.TestResults(outcomes=dict.fromkeys(names, "skipped"))
    assert describe(reported).endswith(f"02.py and {FILES_MAX + 2} more")


@pytest.mark.parametrize(
    "output",
    [
        "Ran 3 tests in 0.1s\n\nOK (skipped=2)",
        "1 passed, 2 skipped in 0.1s",
        "3 examples, 0 failures, 2 pending",
        "3 runs, 1 assertions, 0 failures, 0 errors, 2 skips",
        "Tests: 3, Assertions: 1, Skipped: 2.",
        "Tests:       2 skipped, 1 passed, 3 total",
        "  1 passing (2ms)\n  2 pending",
        "test result: ok. 1 passed; 0 failed; 2 ignored; 0 measured",
        "1..3\nok 1 a\nok 2 b # skip no engine\nok 3 c # SKIP",
    ],
)
def test_a_summary_gives_the_count(output: str) -> None:
    assert describe(parse_summary(f"{output}\n")) == "2 tests skipped"


def test_tap_gives_the_reason() -> None:
    (test,) = parse_tap(b"1..1\nok 1 - orders # SKIP no engine\n")
    assert (test.test, test.why) == ("orders", "no engine")
