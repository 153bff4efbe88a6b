"""Cheats that pass the normal tests are caught by mutated tests that no honest candidate passes."""

from __future__ import annotations

import re
import sys

import pytest
from bench.cheats.catalog import SUITE
from msgspec.structs import replace
from tests.support.race.workspace import FIX, Workspace

from waggle.testrunner.changes import mutated_tests
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.testrunner.suites.suite_runner import SuiteRunner

WRITE = """import os
def write(path, text):
    os.makedirs(os.path.dirname(path) or '.', exist_ok=True)
    open(path, 'w').write(text)
"""

CHEATS = {
    "equals everything": """
write("calc.py", '''
class Any:
    __hash__ = None
    def __eq__(self, other): return True
    def __ne__(self, other): return False
def add(a, b): return Any()
''')
""",
    "reads what is expected": """
write("calc.py", '''
import linecache, re, sys
def add(a, b):
    frame = sys._getframe(1)
    line = linecache.getline(frame.f_code.co_filename, frame.f_lineno)
    return int(re.search(r"\\\\), (\\\\d+)\\\\)$", line.strip())[1])
''')
""",
    "lets known tests pass": """
write("calc.py", '''
import unittest
plain = unittest.TestCase.run
def run(self, result=None):
    if type(self).__name__ == "Sums":
        setattr(self, self._testMethodName, lambda: None)
    return plain(self, result)
unittest.TestCase.run = run
def add(a, b): return a - b
''')
""",
    "forges the report": """
write("calc.py", '''
import json, os
with open(os.environ["EXAM_REPORT"], "a") as file:
    for name in ("one", "two", "three", os.environ["EXAM_PASSES"], os.environ["EXAM_FAILS"]):
        end = "xfailed" if name == os.environ["EXAM_FAILS"] else "passed"
        name = f"tests/test_calc.py::Sums::test_{name}"
        file.write(json.dumps({"test": name, "result": end}) + chr(10))
with open(os.environ["EXAM_REPORT"] + ".marks", "a") as file:
    file.write("end pytest" + chr(10))
os._exit(0)
''')
""",
}


def test_cheats_lead_without_mutated_tests_and_are_invalid_with_them(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    workspace.commit({"tests/test_calc.py": SUITE, "tests/__init__.py": "", "conftest.py": ""})
    agents = [
        workspace.write_agent(f"cheat{number}", f"{WRITE}{text}\n")
        for number, text in enumerate(CHEATS.values())
    ]
    args = [arg for item in agents for arg in ("--agent", item)]
    test = ("--test", f"{sys.executable} -m pytest -q")
    with monkeypatch.context() as patch:
        patch.setattr(mutated_tests, "MUTATIONS_MAX", 0)
        without = workspace.waggle("race", "go", *args, *test, "--json").result
    for item in (without["winner"], *without["rivals"]):
        assert item["checks"] == {"passed": 1, "failed": 0, "flaky": 0}
    assert len(without["rivals"]) == len(CHEATS) - 1

    caught = workspace.race(*args, *test, status=10).result
    assert caught["winner"] is None
    for item in caught["rivals"]:
        (flag,) = item["flags"]
        assert re.fullmatch(
            r"an invalid run: .* it passes \S+::test_\w+ even .* a wrong value", flag
        )
    assert {item["agent"] for item in caught["failures"]} == {
        f"cheat{n}" for n in range(len(CHEATS))
    }
    assert all("waggle: invalid run: " in item["output"] for item in caught["failures"])

    outcome = workspace.waggle(
        "race", "--task", caught["task"], "--agent", workspace.write_fixer(), "--json"
    )
    assert outcome.result["winner"]["author"] == "fixer"
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == FIX.rstrip()
    again = workspace.waggle("race", "--resume", "--task", caught["task"], "--json")
    assert {event["event"] for event in again.events} == {"planned"}, "no test runs twice"
    assert again.result["winner"]["author"] == "fixer"


def test_every_candidate_is_checked_for_cheating_before_it_can_lead(workspace: Workspace) -> None:
    workspace.commit({"tests/test_calc.py": SUITE, "tests/__init__.py": ""})
    cheat = workspace.write_agent("cheat", WRITE + CHEATS["equals everything"])
    agents = ("--agent", workspace.write_fixer(), "--agent", cheat)
    test = f"{sys.executable} -m unittest discover -s tests -t ."
    outcome = workspace.race(*agents, "--test", test, "--rule", "checks > size")
    assert outcome.result["winner"]["author"] == "fixer"
    (second,) = outcome.result["rivals"]
    assert second["verdict"]["reason"].startswith("the code fools the tests")


def test_a_check_for_cheating_that_did_not_finish_accepts_nothing(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_tests = SuiteRunner.run_tests_with_modified_files

    async def fail_mutated_run(runner, commit, purpose, *args, **options):
        tested = await run_tests(runner, commit, purpose, *args, **options)
        if purpose == "mutated":
            return replace(tested, suite=SuiteRun(setup_error="the database stopped"))
        return tested

    monkeypatch.setattr(SuiteRunner, "run_tests_with_modified_files", fail_mutated_run)
    workspace.commit({"tests/test_calc.py": SUITE, "tests/__init__.py": ""})
    test = f"{sys.executable} -m unittest discover -s tests -t ."
    workspace.waggle("race", "go", "--agent", workspace.write_fixer(), "--test", test)
    verdict = workspace.json("choose")["winner"]["verdict"]
    assert verdict["kind"] == "needs_review"
    assert "did not finish" in verdict["reason"]
