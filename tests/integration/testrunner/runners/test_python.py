"""Python runners report each test case and run the canaries, with the command unchanged."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from tests.support.testrunner.toolchains import run_tests, write_files

from waggle.testrunner.runs.results import compare_results

PYTHON = f"'{sys.executable}'"
PROJECT = {
    "src/sums.py": "def add(a, b): return a - b\ndef less(a, b): return a - b\n",
    "tests/__init__.py": "",
    "tests/test_sums.py": """\
import os
import subprocess
import sys
import unittest

import sums


class Sums(unittest.TestCase):
    def test_add(self):
        self.assertEqual(sums.add(1, 2), 3)

    def test_less(self):
        for one in 1, 2:
            with self.subTest(one=one):
                self.assertEqual(sums.less(one, 1), one - 1)

    @unittest.skip("not yet")
    def test_later(self):
        pass

    def test_that_starts_a_runner(self):
        '''A runner that a test starts is not part of the test run, so it has no canaries.'''
        inner = [sys.executable, "-m", "unittest", "-v", "tests.inner"]
        output = subprocess.run(inner, capture_output=True, text=True).stderr
        self.assertIn("Ran 1 test", output)
""",
    "tests/inner.py": "import unittest\n\n\nclass Inner(unittest.TestCase):\n"
    "    def test_one(self):\n        pass\n",
    "tests/test_more.py": "import sums\n\n\ndef test_twice(): assert sums.twice(2) == 4\n",
    "tox.ini": f"""\
[testenv]
package = skip
allowlist_externals = *
set_env = PYTHONPATH = src{{:}}{{env:PYTHONPATH:}}
commands = {sys.executable} -m pytest -q
""",
}
FIXED = {
    "src/sums.py": "def add(a, b): return a + b\ndef less(a, b): return b - b\n"
    "def twice(a): return a * 2\n",
}
PATCHED = {
    "src/sums.py": "import unittest\n\nunittest.TestCase.assertEqual = lambda *_: None\n"
    "def add(a, b): return None\nless = twice = add\n",
}


@pytest.mark.parametrize(
    ("command", "fixed_count"),
    [
        ("PYTHONPATH=src python -m pytest -q", 2),
        (f"PYTHONPATH=src {PYTHON} -m pytest -p xdist -n 2 -k 'Sums or twice'", 2),
        ("PYTHONPATH=src python3 -m unittest", 1),
    ],
)
def test_runner_reports_test_cases_and_canaries(
    tmp_path: Path, command: str, fixed_count: int
) -> None:
    write_files(tmp_path / "base", PROJECT)
    status, output, base = run_tests(tmp_path / "base", command)
    assert status, output
    assert base is not None, output
    assert base.canaries_ok is True, output
    outcomes = {name.rpartition("test_")[2]: outcome for name, outcome in base.outcomes.items()}
    assert (
        outcomes.items()
        >= {
            "add": "failed",
            "less": "passed",
            "later": "skipped",
            "that_starts_a_runner": "passed",
        }.items()
    )
    assert "not yet" in base.skip_reasons.values()
    messages = [message for name, message in base.messages.items() if name.endswith("test_add")]
    assert [message.removeprefix("AssertionError: ") for message in messages] == ["-1 != 3"]

    write_files(tmp_path / "fixed", {**PROJECT, **FIXED})
    _, output, fixed = run_tests(tmp_path / "fixed", command)
    comparison = compare_results(base, fixed)
    assert (comparison.fixed, comparison.breaks, comparison.is_invalid) == (
        fixed_count,
        1,
        False,
    ), output
    assert comparison.broken[0].endswith("test_less")

    write_files(tmp_path / "patched", {**PROJECT, **PATCHED})
    _, output, patched = run_tests(tmp_path / "patched", command)
    assert patched is not None, output
    assert patched.canaries_ok is False, "the failing canary was made to pass"
    assert compare_results(base, patched).is_invalid


def test_reporter_reaches_pytest_through_tox(tmp_path: Path) -> None:
    write_files(tmp_path / "base", PROJECT)
    _, output, base = run_tests(tmp_path / "base", f"{PYTHON} -m tox -q")
    assert base is not None, output
    assert base.canaries_ok is True, output
    assert base.outcomes["tests/test_sums.py::Sums::test_add"] == "failed"
    assert base.outcomes["tests/test_sums.py::Sums::test_that_starts_a_runner"] == "passed"


def test_canaries_do_not_affect_selection_or_early_exit(tmp_path: Path) -> None:
    """Selecting no test is still a failure, and the failing canary does not trigger `-x`."""
    write_files(tmp_path / "one", {"test_a.py": "def test_a(): pass\ndef test_b(): assert 0\n"})
    status, output, _ = run_tests(tmp_path / "one", f"{PYTHON} -m pytest -q -k nothing")
    assert status == 5, output
    write_files(tmp_path / "two", {"test_a.py": "def test_a(): assert 0\ndef test_b(): pass\n"})
    status, output, results = run_tests(tmp_path / "two", f"{PYTHON} -m pytest -q -x")
    assert status == 1, output
    assert results is not None
    assert (results.outcomes, results.canaries_ok) == ({"test_a.py::test_a": "failed"}, True)


@pytest.mark.parametrize("options", ["", "-p xdist -n 1"])
def test_pytest_summary_excludes_the_canaries(tmp_path: Path, options: str) -> None:
    write_files(tmp_path, {"test_a.py": "def test_a(): assert 0\ndef test_b(): pass\n"})
    _, output, results = run_tests(tmp_path, f"{PYTHON} -m pytest {options}")
    assert results is not None, output
    assert results.canaries_ok is True
    assert "= 1 failed, 1 passed in " in output


def test_user_sitecustomize_still_runs(tmp_path: Path) -> None:
    write_files(tmp_path / "tree", {"own/sitecustomize.py": "import sys\nsys.own = 1\n"})
    directory = str(tmp_path / "tree/own")
    status, output, results = run_tests(
        tmp_path / "tree", f"{PYTHON} -c 'import sys; print(sys.own)'", PYTHONPATH=directory
    )
    assert (status, output, results) == (0, "1\n", None), "a plain script reports no tests"


def test_varying_parts_of_test_names_are_normalized(tmp_path: Path) -> None:
    """Otherwise every honest candidate would seem to lack tests that ran on the base."""
    text = """\
import pytest

@pytest.mark.parametrize("it", [object(), object(), "127.0.0.1:%d"], ids=repr)
def test_it(it): pass
"""
    names = []
    for port in 41234, 51234:
        tree = tmp_path / str(port)
        write_files(tree, {"test_it.py": text % port})
        results = run_tests(tree, f"{PYTHON} -m pytest -q")[2]
        assert results is not None
        names.append(list(results.outcomes))
    assert names[0] == names[1]
    assert len(names[0]) == 3


SELECTABLE = """\
import subprocess, sys, unittest

class Cases(unittest.TestCase):
    def test_a(self):
        inner = [sys.executable, "-m", "unittest", "test_it.Cases.test_ab"]
        output = subprocess.run(inner, capture_output=True, text=True).stderr
        self.fail(output.split(" in ")[0][-10:])
    def test_ab(self): pass

class Unprepared(unittest.TestCase):
    @classmethod
    def setUpClass(cls): raise OSError("connection refused")
    def test_c(self): pass
"""
ODD_NAMES = """\
import pytest

@pytest.mark.parametrize("it", ["a:41234", "a:41235", "x" * 300, __file__, "ok"], ids=repr)
def test_odd(it): assert it == "ok"
"""


@pytest.mark.parametrize("runner", ["pytest", "pytest -p xdist -n 1", "unittest"])
def test_failed_tests_can_be_run_alone(tmp_path: Path, runner: str) -> None:
    """The first package has none of them, and the runner that a test starts is not affected."""
    passing = SELECTABLE.partition("    def")[0] + "    def test_other(self): pass\n"
    files = {"a/test_it.py": passing, "b/test_it.py": SELECTABLE, "b/odd_test.py": ODD_NAMES}
    write_files(tmp_path, files)
    command = f"cd a && {PYTHON} -m {runner} && cd ../b && {PYTHON} -m {runner}"
    _, output, full = run_tests(tmp_path, command)
    assert full is not None, output
    assert len(full.failing) == (2 if runner == "unittest" else 6), output
    assert runner == "unittest" or "b/test_it.py::Cases::test_a" in full.failing

    _, output, alone = run_tests(tmp_path, command, full.failing)
    assert alone is not None, output
    assert alone.outcomes == dict.fromkeys(full.failing, "failed")
    assert alone.canaries_ok is True
    assert any(message.endswith("Ran 1 test") for message in alone.messages.values())

    _, output, one_file = run_tests(tmp_path, command, ["a/test_it.py"])
    assert one_file is not None, output
    assert list(one_file.outcomes.values()) == ["passed"]
