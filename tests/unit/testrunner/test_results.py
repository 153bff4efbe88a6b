"""Candidates are compared with the baseline, test by test."""

from __future__ import annotations

from waggle.testrunner.ecosystems.reporter_env import TestOutcome
from waggle.testrunner.runs.results import (
    TestComparison,
    TestResults,
    build_results,
    compare_results,
)


def make_reported(canaries_ok: bool | None = True, **ends: TestOutcome) -> TestResults:  # noqa: FBT001, FBT002
    return build_results(ends.items(), canaries_ok=canaries_ok)


def make_summary(tests: int, *failing: str) -> TestResults:
    return TestResults(tests=tests, fails=len(failing), failing=failing)


def test_comparison_counts_fixed_broken_and_missing_tests() -> None:
    base = make_reported(a="failed", b="passed", c="passed", d="passed", e="skipped", f="xfailed")
    assert compare_results(base, base) == TestComparison()
    candidate = make_reported(
        a="passed", b="failed", c="skipped", e="passed", f="xpassed", g="passed"
    )
    assert compare_results(base, candidate) == TestComparison(
        fixed=1, breaks=3, missing=2, broken=("b", "c", "d")
    )  # fmt: skip
    assert compare_results(base, None) == TestComparison(
        breaks=5, missing=5, is_invalid=True, broken=tuple("abcdf")
    )


def test_skipping_a_failing_test_does_not_fix_it() -> None:
    base = make_reported(a="failed")
    assert compare_results(base, make_reported(a="skipped")).breaks == 1
    assert compare_results(base, make_reported(b="passed")).breaks == 1


def test_file_that_loads_again_counts_as_fixed() -> None:
    base = build_results([("tests/a.py", "failed"), ("b", "passed")], canaries_ok=True)
    candidate = build_results([("tests/a.py::one", "passed"), ("b", "passed")], canaries_ok=True)
    assert compare_results(base, candidate) == TestComparison(fixed=1)
    assert compare_results(candidate, base).broken == ("tests/a.py::one",)


def test_run_without_the_baseline_canaries_is_invalid() -> None:
    base = make_reported(a="passed")
    assert compare_results(base, make_reported(canaries_ok=False, a="passed")).is_invalid
    assert compare_results(base, make_reported(canaries_ok=None, a="passed")).is_invalid
    assert not compare_results(
        make_reported(canaries_ok=None, a="passed"), make_reported(canaries_ok=None, a="passed")
    ).is_invalid


def test_tests_with_the_same_name_are_numbered() -> None:
    twice = build_results([("a", "passed"), ("a", "failed")], canaries_ok=None)
    assert twice.outcomes == {"a": "failed", "a (2)": "passed"}
    assert compare_results(
        twice, build_results([("a", "passed")] * 2, canaries_ok=None)
    ) == TestComparison(fixed=1)


def test_counts_are_compared_if_no_test_case_is_reported() -> None:
    base = make_summary(44, "a", "b", "c")
    assert compare_results(base, make_summary(44)) == TestComparison(fixed=3)
    assert compare_results(base, make_summary(44, "c", "d")) == TestComparison(fixed=2, breaks=1)
    fewer_tests = compare_results(base, make_summary(37, "a", "b", "c"))
    assert fewer_tests == TestComparison(breaks=4, missing=4), "four tests that passed on the base"
    unnamed = TestResults(tests=44, fails=1, failing=())
    assert compare_results(base, unnamed) == TestComparison(fixed=2)
    assert compare_results(make_summary(9, "a"), None) == TestComparison(), "mvn -q is silent"
