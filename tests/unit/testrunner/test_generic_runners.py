"""Every runner that reports no test cases is detected, and its summary is read."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from tests.support.testrunner.toolchains import write_files

from waggle.testrunner.discovery.detect import find_test_command
from waggle.testrunner.ecosystems.check_tools import RunnerTool
from waggle.testrunner.ecosystems.generic import GENERIC
from waggle.testrunner.ecosystems.generic_runners import RUNNERS
from waggle.testrunner.ecosystems.inspection.checks import identify_tool
from waggle.testrunner.runs.output_parser import _remove_noise, parse_summary

PROJECTS = {
    "bats test": {"test/a.bats": ""},
    "prove -l t": {"t/a.t": ""},
    "mix test": {"mix.exs": "", "test/a_test.exs": ""},
    "cd api && mix test": {"api/mix.exs": "", "api/test/a_test.exs": ""},
    "swift test --disable-sandbox": {"Package.swift": '.testTarget(name: "A")'},
    "zig build test --summary all": {"build.zig": 'b.step("test", "Run the tests");'},
    "busted": {"spec/a_spec.lua": ""},
    "dotnet test A.sln": {"A.sln": "", "A.Tests/A.Tests.csproj": ""},
}

MIX = "  1) test subtracts (ShopTest)\n     test/shop_test.exs:5\n\nFinished in 0.03 seconds\n"
DOTNET = "  Failed Shop.Tests.subtracts [12 ms]\n"
ZIG = "error: 'a.test.subtracts' failed: expected 2\n\nBuild Summary: 1/3 steps succeeded"
SUMMARIES = [
    "1..4\nok 1 a\nok 2 b\nnot ok 3 subtracts\nok 4 c # skip\n",
    "t/a.t .. skipped: later\nt/subtracts.t (Wstat: 256 Tests: 3 Failed: 1)\nFiles=2, Tests=3,",
    MIX + "1 doctest, 3 tests, 1 failure, 1 skipped\n",
    MIX + "1 doctest, 3 tests, 1 failure, 1 excluded\n",
    MIX + "1 doctest, 2 tests, 1 failure (1 excluded)\n",
    MIX + "1 test, 1 failure\n==> web\n1 property, 2 tests, 0 failures, 1 skipped\n",
    MIX + "Result: 2/3 passed (1/1 doctest, 1/2 tests), 1 skipped\nFailed: 1 test\n",
    (
        "2 successes / 1 failure / 0 errors / 1 pending : 0.001496 seconds\n\n"
        "Failure -> spec/a_spec.lua @ 3\nsums subtracts\n"
    ),
    (
        "Test Case '-[A.Sums subtracts]' failed (0.217 seconds).\n"
        "Test Suite 'Sums' failed at 2026-10-27 21:43:33.413.\n"
        "\t Executed 3 tests, with 1 test skipped and 2 failures (0 unexpected) in 0.2 (0.2) "
        "seconds\n"
        "Test Suite 'All tests' failed at 2026-10-27 21:43:33.413.\n"
        "\t Executed 3 tests, with 1 test skipped and 2 failures (0 unexpected) in 0.2 (0.2) "
        "seconds\n"
        "✔ Test run with 1 test in 0 suites passed after 0.001 seconds.\n"
    ),
    (
        "➜ Test later() skipped.\n✘ Test subtracts() failed after 0.001 seconds with 2 issues.\n"
        "✘ Test run with 4 tests in 1 suite failed after 0.003 seconds with 2 issues.\n"
    ),
    "2/4 a.test.subtracts...FAIL (TestUnexpectedResult)\n2 passed; 1 skipped; 1 failed.\n",
    ZIG + "; 1 failed; 2/4 tests passed; 1 skipped; 1 failed\n",
    ZIG + " (1 failed); 2/4 tests passed (1 skipped, 1 failed)\n",
    DOTNET
    + "Failed!  - Failed:     1, Passed:     0, Skipped:     1, Total:     2, Duration: 1 s\n"
    "Passed!  - Failed:     0, Passed:     2, Skipped:     0, Total:     2, Duration: 1 s\n",
    DOTNET + "Test Run Failed.\nTotal tests: 4\n     Passed: 2\n     Failed: 1\n    Skipped: 1\n",
    (
        "failed subtracts (12ms)\nTest run summary: Failed!\n"
        "  total: 4\n  failed: 1\n  succeeded: 2\n  skipped: 1\n"
    ),
]
"""Two tests pass, `subtracts` fails, and one is skipped, as each runner and version prints it."""


@pytest.mark.parametrize("command", PROJECTS)
def test_command_is_detected(tmp_path: Path, command: str) -> None:
    write_files(tmp_path, PROJECTS[command])
    detected = find_test_command(str(tmp_path), {})
    assert detected is not None
    assert detected.command == command


@pytest.mark.parametrize("output", SUMMARIES)
def test_summary_is_counted(output: str) -> None:
    results = parse_summary(output)
    assert results is not None
    assert (results.tests, results.fails, results.unnamed_skips) == (3, 1, 1)
    assert ["subtracts" in name for name in results.failing] == [True]


@pytest.mark.parametrize(
    "totals", ["3 tests, 1 failure, 1 invalid", "Result: 1/2 passed, 1 invalid"]
)
def test_elixir_tests_whose_setup_fails_have_failed(totals: str) -> None:
    results = parse_summary(MIX + totals)
    assert results is not None
    assert (results.tests, results.fails) == (3, 2)


def test_every_known_runner_has_a_command_and_a_summary() -> None:
    known = {tool.program for tool in GENERIC.tools if isinstance(tool, RunnerTool)}
    assert known == {identify_tool(command)[0] for command in PROJECTS}
    assert known == {runner.tool.program for runner in RUNNERS if runner.summaries}
    printed = [_remove_noise(output) for output in SUMMARIES]
    for summary in GENERIC.summaries:
        assert any(re.search(summary.totals, text, re.MULTILINE) for text in printed), summary
