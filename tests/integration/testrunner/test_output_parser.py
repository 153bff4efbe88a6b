"""Test results are parsed from the output of real runners that have no reporter."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from waggle.testrunner.runs import output_parser, results
from waggle.testrunner.runs.output_parser import parse_summary

OUTPUTS = Path(__file__).parent / "project" / "outputs"
TAP = "TAP version 14\nnot ok 1 - a.js # time={}ms\nok 2 - b.js # time=9.8ms\n1..2\n"
SUITE = """
import unittest

class Sums(unittest.TestCase):
    def test_right(self):
        assert 1 + 1 == 2

    def test_wrong(self):
        assert 1 + 1 == 3

    def test_broken(self):
        raise OSError
"""


@pytest.mark.parametrize(
    ("recorded", "tests", "failing"),
    [
        ("automake", 2, "two"),
        ("ava", 2, "one"),
        ("bats", 2, "two"),
        ("jest", 2, "one"),
        ("maven", 2, "one(a.ATest)"),
        ("mocha", 2, "one"),
        ("prove", 3, "t/a.t"),
        ("vitest", 2, "a.test.js > one"),
    ],
)
def test_recorded_outputs(recorded: str, tests: int, failing: str) -> None:
    results = parse_summary((OUTPUTS / f"{recorded}-fails.txt").read_text(encoding="utf-8"))
    assert results is not None
    assert (results.tests, results.fails) == (tests, 1)
    assert failing in results.failing


@pytest.mark.parametrize(
    ("runner", "failing"),
    [
        ("pytest", "test_sums.py::Sums::test_wrong"),
        ("pytest -q", "test_sums.py::Sums::test_wrong"),
        ("unittest", "test_wrong (test_sums.Sums.test_wrong)"),
    ],
)
def test_python_runners(tmp_path: Path, runner: str, failing: str) -> None:
    (tmp_path / "test_sums.py").write_text(SUITE)
    completed = subprocess.run(
        [sys.executable, "-m", *runner.split()],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    results = parse_summary(completed.stdout)
    assert results is not None, completed.stdout
    assert (results.tests, results.fails, len(results.failing)) == (3, 2, 2), completed.stdout
    assert failing in results.failing


def test_output_without_a_summary_gives_no_results() -> None:
    assert parse_summary("all is well\n") is None


OTHER_RUNNERS = {
    "ruby": (
        "sums.rb",
        """
require 'minitest/autorun'
class Sums < Minitest::Test
  def test_right; assert_equal 2, 1 + 1; end
  def test_wrong; assert_equal 3, 1 + 1; end
  def test_broken; raise IOError; end
end
""",
        "Sums#test_wrong",
    ),
    "rspec": (
        "sums_spec.rb",
        """
describe 'sums' do
  it('is right') { expect(1 + 1).to eq 2 }
  it('is wrong') { expect(1 + 1).to eq 3 }
  it('is broken') { raise IOError }
end
""",
        "sums is wrong",
    ),
    "phpunit": (
        "SumsTest.php",
        """<?php
class SumsTest extends PHPUnit\\Framework\\TestCase {
    function testRight() { $this->assertSame(2, 1 + 1); }
    function testWrong() { $this->assertSame(3, 1 + 1); }
    function testBroken() { throw new Exception('x'); }
}
""",
        "SumsTest::testWrong",
    ),
}


@pytest.mark.parametrize("runner", OTHER_RUNNERS)
def test_ruby_and_php_runners(tmp_path: Path, runner: str) -> None:
    if shutil.which(runner) is None:
        pytest.skip(f"{runner} is not installed")
    name, text, failing = OTHER_RUNNERS[runner]
    (tmp_path / name).write_text(text)
    completed = subprocess.run([runner, name], cwd=tmp_path, capture_output=True, check=False)
    results = parse_summary(completed.stdout.decode())
    assert results is not None
    assert (results.tests, results.fails) == (3, 2)
    assert failing in results.failing


def test_duration_is_not_part_of_a_test_name() -> None:
    results = [parse_summary(TAP.format(time)) for time in ("12442.541", "9")]
    assert [result and result.failing for result in results] == [("a.js",), ("a.js",)]


def test_first_error_is_that_of_a_failed_test() -> None:
    passes = "--- PASS: TestGet/InternalError (0.00s)\n" * 20
    text = f"{passes}\tError:  \tunexpected:\n\t\tno table users\n{passes}"
    reported = results.TestResults(
        messages={"TestAdd": "st.go:9 Error: unexpected: no table users"}
    )
    output = output_parser.TestOutput(command="go test -v", text=text, results=reported)
    assert "no table users" in output.quote_first_error()
