"""Agents start only if the existing tests actually ran, however the runner reports that."""

from __future__ import annotations

import shlex
import subprocess
import sys

import pytest
from tests.support.race.workspace import Workspace

PYTEST = f"{sys.executable} -m pytest -q -p no:cacheprovider"
GOOD = "def test_good():\n    assert 1\n"
FIXTURE = "import pytest\n\n\n@pytest.fixture(autouse=True)\ndef needed():\n"
NOT_RUN: dict[str, tuple[dict[str, str], str, str]] = {
    # name: (files, test command, expected message)
    "the runner breaks": (
        {"conftest.py": "def pytest_collection_finish():\n    raise RuntimeError('no licence')"},
        PYTEST,
        "no tests ran: RuntimeError: no licence",
    ),
    "its settings do not load, and another program starts it": (
        {"tests/conftest.py": "raise OSError('no scanner')", "Makefile": f"t:\n\t{PYTEST}\n"},
        "make t",
        "no tests ran: OSError: no scanner",
    ),
    "a variable": (
        {"tests/conftest.py": "import os\nos.environ['DATABASE_URL']\n"},
        PYTEST,
        "the environment variable DATABASE_URL is not set",
    ),
    "an unknown option": ({}, f"{PYTEST} --quick", "no tests ran: "),
    "two files of three": (
        {"tests/test_b.py": "raise OSError('no scanner')", "tests/test_c.py": "{}['a']"},
        PYTEST,
        "tests/test_b.py and 1 more cannot be loaded: OSError: no scanner",
    ),
    "all are skipped": (
        {"tests/conftest.py": f"{FIXTURE}    pytest.skip('no')\n"},
        PYTEST,
        "no tests ran: 1 skipped",
    ),
    "the command finds none of them": (
        {},
        f"{sys.executable} -m unittest discover -s tests -p 'check_*.py'",
        "no tests ran, although the project has tests in tests/test_a.py",
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", NOT_RUN)
def test_no_agent_starts_if_the_tests_did_not_run(name: str, workspace: Workspace) -> None:
    files, command, expected_message = NOT_RUN[name]
    workspace.commit({"conftest.py": "", "tests/test_a.py": GOOD, **files})
    status, error = workspace.expect_error(
        "race", "go", "--agent", workspace.write_fixer(), "--test", command
    )
    assert (status, error["code"]) == (7, "environment")
    assert expected_message in error["message"]
    assert "--test" in error["next"]
    assert not workspace.entries("run.end")


def test_suggested_workaround_for_an_unloadable_class_works(workspace: Workspace) -> None:
    files = {
        "pytest.ini": "[pytest]\nfilterwarnings = error\n",
        "tests/test_a.py": GOOD,
        "tests/test_b.py": "class TestB:\n    def __init__(self): ...\n    def test_b(self): ...\n",
    }
    workspace.commit(files)
    race = ["race", "go", "--agent", workspace.write_fixer()]
    _, error = workspace.expect_error(*race, "--test", PYTEST)
    command = shlex.split(error["next"])[-1]
    assert "test_b.py" in command
    assert (
        subprocess.run(shlex.split(command), cwd=workspace.repo_root, check=False).returncode == 0
    )


def test_file_that_needs_new_code_to_load_causes_only_a_warning(
    workspace: Workspace,
) -> None:
    """It counts as a failing test."""
    workspace.commit(
        {
            "conftest.py": "",
            "tests/test_a.py": GOOD,
            "tests/test_b.py": "import shiny\n\n\ndef test_b():\n    assert shiny.ONE\n",
        }
    )
    writer = workspace.write_agent("writer", "open('shiny.py', 'w').write('ONE = 1')")
    outcome = workspace.race("--agent", writer, "--test", PYTEST)
    (warning,) = [event["message"] for event in outcome.events if event["event"] == "warning"]
    assert "tests/test_b.py cannot be loaded: ModuleNotFoundError" in warning
    assert outcome.result["winner"]["tests"] == {"ran": 2, "failed": 0, "mends": 1, "breaks": 0}
