"""The summary after a race: which candidate leads and why, or how tied candidates differ."""

from __future__ import annotations

import fcntl
import os
import pty
import struct
import sys
import termios

from bench.cheats.catalog import SUITE
from tests.support.race.workspace import Workspace

HALF = "def add(a, b):\n    return a + b\n\n\ndef half(n):\n    return {}\n"
ADDED_TEST = """import unittest
import calc


class Half(unittest.TestCase):
    def test_half(self):
        self.assertEqual(calc.half(3), 1)
"""
TEST = ("--test", f"{sys.executable} -m unittest discover -s tests -t .")


def test_added_test_decides_between_passing_candidates(workspace: Workspace) -> None:
    """Both pass all of the project's tests, and only the test that one added separates them."""
    workspace.commit({"tests/test_calc.py": SUITE, "tests/__init__.py": ""})
    right = workspace.write_agent(
        "right",
        f"open('calc.py', 'w').write({HALF.format('n // 2')!r})\n"
        f"open('tests/test_half.py', 'w').write({ADDED_TEST!r})\n",
    )
    wrong = workspace.write_agent(
        "wrong", f"open('calc.py', 'w').write({HALF.format('n / 2')!r})\n"
    )
    outcome = workspace.race("--agent", right, "--agent", wrong, *TEST)
    assert (outcome.result["tied"], outcome.result["passed"]) == (False, True)
    tested = [place["candidate"]["tested"] for place in outcome.result["choice"]["places"]]
    assert tested == ["3/3 passed (2 fixed), adds 1 test", "3/3 passed (2 fixed)"]
    assert "test_half" in outcome.result["choice"]["said"]
    (distinguishing,) = outcome.result["brought"]
    assert (distinguishing["author"], distinguishing["passed"], distinguishing["failed"]) == (
        "right",
        ["right"],
        ["wrong"],
    )
    assert distinguishing["test"].endswith("tests.test_half.Half.test_half")


def test_untested_files_are_named_before_and_after_the_race(workspace: Workspace) -> None:
    pages = {f"web/page{n}.ts": f"export const page = {n};\n" for n in range(6)}
    workspace.commit({**pages, "tests/test_calc.py": SUITE, "tests/__init__.py": ""})
    outcome = workspace.race(
        "--agent", workspace.write_fixer(), "--test", f"{sys.executable} -m pytest -q"
    )
    assert outcome.result["untested"] == ["the 6 .ts files in web/"]
    warnings = [event["message"] for event in outcome.events if event["event"] == "warning"]
    assert any("No test covers the 6 .ts files in web/" in warning for warning in warnings)


def test_summary_fits_an_80_by_24_screen(workspace: Workspace) -> None:
    """Five agents print a lot, and three of them fail in different ways."""
    workspace.commit({"tests/test_calc.py": SUITE, "tests/__init__.py": ""})
    write = "for n in range(300): print('noise', n)\nopen('calc.py', 'w').write({!r})\n"
    agents = [
        workspace.write_agent("fine", write.format(HALF.format("n // 2"))),
        workspace.write_agent("same", write.format(HALF.format("n // 2"))),
        workspace.write_agent("bad", write.format("def add(a, b): return 0\n")),
        workspace.write_agent("worse", write.format("raise RuntimeError\n")),
        workspace.write_agent("lost", "print('noise')\nraise SystemExit('no such model')\n"),
    ]
    args = [arg for agent in agents for arg in ("--agent", agent)]
    rows = run_in_terminal(workspace, "race", "make the tests pass", *args, *TEST)
    end = rows[max(n for n, row in enumerate(rows) if "\x1b" in row) + 1 :]
    assert 10 < len(end) < 24, end
    assert "agree: they made the same change" in end[0] + end[1]
    assert "waggle apply" in "".join(end[-3:])
    assert "noise" not in "".join(end)
    assert max(map(len, end)) <= 80


def run_in_terminal(workspace: Workspace, *args: str) -> list[str]:
    """Run a command in an 80 by 24 terminal and return the lines that it printed."""
    child, terminal = pty.fork()
    if not child:
        os.chdir(workspace.repo_root)
        fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
        command = [sys.executable, "-m", "waggle", *args]
        os.execve(sys.executable, command, {**workspace.env, "TERM": "xterm"})  # noqa: S606
    shown = b""
    while True:
        try:
            shown += os.read(terminal, 65536)
        except OSError:  # the command has exited
            break
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0, shown
    return shown.decode().splitlines()
