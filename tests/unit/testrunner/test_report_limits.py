"""A report beyond a limit is refused as a whole, and never lets a candidate pass."""

import os
from pathlib import Path

import pytest

from waggle.base.utils.parsing import InputLimitError
from waggle.testrunner.ecosystems.reporter_env import (
    REPORT_BYTES_MAX,
    REPORT_LINE_BYTES_MAX,
    REPORT_LINES_MAX,
    REPORTED_TESTS_MAX,
    RESULTS_FILE,
    ReportedTest,
    ReporterEnv,
)
from waggle.testrunner.runs import reporting
from waggle.testrunner.runs.command_results import OUTPUT_LINES_MAX, _parse_output_summary
from waggle.testrunner.runs.reporting import junit
from waggle.testrunner.runs.results import TestResults
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites.suite_run import CommandResult, build_suite_run, find_new_failures

EXCESSIVE_REPORTS = {
    "tests": (b"<s>", b"<testcase/>", REPORTED_TESTS_MAX + 1),
    "tags": (b"<s>", b"<a/>", REPORT_LINES_MAX),
    "levels": (b"", b"<a>", 101),
    "bytes in one tag": (b"<s><a b='", b"x", 2 * REPORT_LINE_BYTES_MAX),
    "lines": (b"1..1\n", b"\n", REPORT_LINES_MAX),
    "bytes in one line": (b"1..1\nok ", b"x", REPORT_LINE_BYTES_MAX),
}


@pytest.fixture
def reporter_env(tmp_path: Path) -> ReporterEnv:
    env = ReporterEnv(
        checkout_dir=str(tmp_path),
        sandbox_checkout_dir=str(tmp_path),
        files=(),
        report_dir=str(tmp_path),
        sandbox_report_dir=str(tmp_path),
        passing_canary="",
        failing_canary="",
    )
    junit.write_start_marker(env)
    started_ns = tmp_path.stat().st_ctime_ns
    while tmp_path.stat().st_ctime_ns <= started_ns:  # a report counts only if it is newer
        tmp_path.touch()
    return env


def read_results(reporter_env: ReporterEnv) -> TestResults:
    results = reporting.read_results(reporter_env)
    assert results is not None
    return results


@pytest.mark.parametrize("noun", EXCESSIVE_REPORTS)
def test_report_beyond_a_limit_is_refused(noun: str) -> None:
    start, piece, count = EXCESSIVE_REPORTS[noun]
    with pytest.raises(InputLimitError, match=noun):
        list(junit.parse_report(start + piece * count))


def test_long_output_and_long_names_are_within_the_limits() -> None:
    output = b"x" * 2 * REPORT_LINE_BYTES_MAX
    xml = b"<s><out><![CDATA[%b]]></out><testcase name='a'><error/></testcase></s>" % output
    assert list(junit.parse_report(xml)) == [ReportedTest("a", "failed")]
    (test,) = junit.parse_report(b"1..1\nok 1 " + b"x" * 5000 + b" # SKIP\n")
    assert test.result == "skipped"


def test_oversized_file_yields_no_outcomes(reporter_env: ReporterEnv, tmp_path: Path) -> None:
    path = tmp_path / RESULTS_FILE
    path.write_bytes(b'{"test":"a","result":"passed"}\n{"x":' + b"[" * 100_000 + b"\n")
    assert read_results(reporter_env).outcomes == {"a": "passed"}
    os.truncate(path, REPORT_BYTES_MAX + 1)
    results = read_results(reporter_env)
    assert not results.outcomes
    assert "64 MiB" in results.refusal


def test_tests_are_counted_across_files(reporter_env: ReporterEnv, tmp_path: Path) -> None:
    count = REPORTED_TESTS_MAX // 2 + 1
    (tmp_path / RESULTS_FILE).write_bytes(b'{"test":"a","result":"passed"}\n' * count)
    (tmp_path / "more.xml").write_bytes(b"<testsuite>%b</testsuite>" % (b"<testcase/>" * count))
    assert "100,000 tests" in read_results(reporter_env).refusal


def test_known_failure_at_the_end_of_cut_output_excuses_nothing(tmp_path: Path) -> None:
    summary = "FAILED t.py::old - x\n===== 1 failed, 1 passed in 0.01s ====="
    log = tmp_path / "log"
    log.write_text("")
    runs = []
    for output in (summary, "\n" * OUTPUT_LINES_MAX + summary):
        results = _parse_output_summary(str(log), output)
        assert results is not None
        runs.append(build_suite_run({"t": CommandResult(exit=1, results=results)}))
    base, cut = runs
    assert not find_new_failures(base, base, Excuses())
    assert find_new_failures(base, cut, Excuses())


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        (RESULTS_FILE, '{"test": "b", "res', "a line of the reporter's output cannot be read"),
        ("junit.xml", "", "the report junit.xml is empty"),
        ("junit.xml", "<testsuite>", "the report junit.xml is cut off or is not valid XML"),
    ],
)
def test_damaged_report_is_incomplete_and_keeps_the_other_tests(
    reporter_env: ReporterEnv, tmp_path: Path, name: str, text: str, expected: str
) -> None:
    (tmp_path / name).write_text(text)
    (tmp_path / "whole.xml").write_text('<testsuite><testcase name="a"/></testsuite>')
    results = read_results(reporter_env)
    assert (results.outcomes, results.incomplete) == ({"a": "passed"}, expected)
