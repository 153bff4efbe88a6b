"""A project whose agents solve one task in different ways."""

from __future__ import annotations

import sys

import pytest
from tests.support.queue.queue_project import QueueProject

TEST = ("--test", f"{sys.executable} -m unittest")
SOLUTIONS = {
    "whole": ("max(0, min(value, 10))", "clamp(-1), 0"),
    "half": ("min(value, 10)", "clamp(11), 10"),
    "mirror": ("min(abs(value), 10)", "clamp(-1), 1"),
    "seven": ("7", "clamp(0), 7"),
    "eight": ("8", "clamp(0), 8"),
}
"""What each agent's `clamp` returns, and what its test compares."""


def format_test(comparison: str) -> str:
    return (
        "import unittest\nfrom dial import clamp\n\n\nclass Clamp(unittest.TestCase):\n"
        f"    def test_clamp(self):\n        self.assertEqual({comparison})\n"
    )


@pytest.fixture
def project(queue_project: QueueProject) -> QueueProject:
    queue_project.commit(
        {
            ".gitignore": "__pycache__\n",
            "dial.py": "def clamp(value):\n    return value\n",
            "test_dial.py": format_test("clamp(5), 5"),
        }
    )
    queue_project.task("Keep values between 0 and 10")
    return queue_project


def list_agent_options(project: QueueProject, *names: str, first: str = "") -> list[str]:
    """Return the options for the agents `names`, which begin with the Python code `first`."""
    options = []
    for name in names:
        expression, comparison = SOLUTIONS[name]
        source = f"def clamp(value):\n    return {expression}\n"
        files = {"dial.py": source, "test_limits.py": format_test(comparison)}
        code = f"for path, text in {files!r}.items():\n    open(path, 'w').write(text)"
        options += ["--agent", project.write_agent(name, first + code)]
    return options
