"""A queue run with scripted agents that leaves one task in each state that a person sees."""

from __future__ import annotations

import sys

from tests.support.race.workspace import Workspace

TEST = f"{sys.executable} -B -m unittest discover -s tests -t ."
QUESTION = "Which currency?\n<b>EUR</b> or \x1b[31mUSD, " + "given the old invoices " * 8 + "END"
PROJECT = {
    ".waggle.toml": 'known_failures = ["*.test_old_bug"]\n',
    "tests/__init__.py": "",
    "export.py": "ROWS = []\n",
    "tests/test_old.py": (
        "import unittest\nclass T(unittest.TestCase):\n"
        "    def test_old_bug(self):\n        self.assertEqual(1, 2)\n"
    ),
}
_TEST_FILE = (
    "import unittest, {module}\nclass T(unittest.TestCase):\n"
    "    def test_{function}(self):\n        self.assertEqual({module}.{function}(), {value!r})\n"
)


def _write_feature(module: str, function: str, value: str) -> dict[str, str]:
    return {
        f"{module}.py": f"def {function}():\n    return {value!r}\n",
        f"tests/test_{module}.py": _TEST_FILE.format(module=module, function=function, value=value),
    }


EDITS = {
    "add a total": _write_feature("total", "total", "0"),
    "tune the cache": {"cache.py": "SIZE = 2\n"},
    "export as CSV": {"export.py": "ROWS = []\n# TODO: export_csv\n"},
    "greet with hi": _write_feature("greeting", "greet", "<i>hi</i>"),
    "part with ciao": _write_feature("farewell", "part", "ciao"),
    "add a banner": _write_feature("banner", "banner", "welcome"),
}
_AGENT = f"""
import os
title = os.environ["WAGGLE_PROMPT"].splitlines()[0]
if title == "price the order":
    print("QUESTION:", {QUESTION!r})
for path, text in {EDITS!r}.get(title, {{}}).items():
    open(path, "w").write(text)
"""


def run_queue(workspace: Workspace) -> dict[str, str]:
    """Run the queue in `workspace`, and return the ids of its tasks by title."""
    existing = {**_write_feature("greeting", "greet", "hello")}
    workspace.commit({**PROJECT, **existing, **_write_feature("farewell", "part", "bye")})
    tasks: dict[str, str] = {}
    for title in (*EDITS, "price the order"):
        depends = ("--depends", tasks["greet with hi"]) if title == "add a banner" else ()
        tasks[title] = workspace.json("task", "add", title, *depends)["task"]["id"]
    agent = workspace.write_agent("agent", _AGENT)
    ran = workspace.waggle("work", "--agent", agent, "--test", TEST, "--no-join")
    assert "1 held, 2 in review" in ran.out, ran
    assert "The branch waggle/review has the code" in ran.out, ran
    return tasks
