from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
from bench.replay import agent
from bench.replay.history import run_git
from bench.replay.results import (
    ProjectResult,
    measure_suite_time,
)

ROOT = Path(__file__).resolve().parents[3]
TEST_COMMAND = f"{sys.executable} -B -m unittest discover -s tests -t ."
CODE = "def add(a, b):\n    return a + b\n\n\ndef greet():\n    return 'hello'\n"
DOUBLE = "\n\ndef double(a):\n    return a * 2\n"
SUITE = """\
import unittest

import app


class App(unittest.TestCase):
    def test_add(self):
        self.assertEqual(app.add(1, 2), 3)

    def test_greet(self):
        self.assertEqual(app.greet(), 'hello')
"""
DOUBLE_TEST = "\n    def test_double(self):\n        self.assertEqual(app.double(4), 8)\n"
HISTORY = {
    "Start": {"app.py": CODE, "tests/__init__.py": "", "tests/test_app.py": SUITE},
    "Write [the] README": {"README.md": "It adds.\n"},
    "Greet briefly": {
        "app.py": CODE.replace("hello", "hi"),
        "tests/test_app.py": SUITE.replace("hello", "hi"),
    },
    "Add double": {
        "app.py": CODE.replace("hello", "hi") + DOUBLE,
        "tests/test_app.py": SUITE.replace("hello", "hi") + DOUBLE_TEST,
    },
}


@pytest.fixture
def upstream(tmp_path: Path) -> Path:
    path = tmp_path / "upstream"
    path.mkdir()
    run_git(path, "init", "-q")
    for subject, files in HISTORY.items():
        for name, text in files.items():
            agent.write_file(path / name, text.encode(), "100644")
        run_git(path, "add", "-A")
        run_git(path, "-c", "user.name=a", "-c", "user.email=a@b.c", "commit", "-qm", subject)
    return path


def run_benchmark(upstream: Path, revision_range: str, *options: str) -> ProjectResult:
    result = upstream.parent / "result.json"
    arguments = [str(upstream), revision_range, "--test", TEST_COMMAND, "--json", str(result)]
    command = [sys.executable, "-m", "bench", "replay", *arguments, *options]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    return msgspec.json.decode(result.read_bytes(), type=ProjectResult)


def test_a_history_goes_from_its_task_list_to_a_landed_branch(upstream: Path) -> None:
    can_sign = bool(shutil.which("ssh-keygen"))
    queue = run_benchmark(upstream, "HEAD~3..HEAD", *["--sign"] * can_sign).queue
    assert queue is not None
    assert [commit.outcome for commit in queue.commits] == ["unattended", "review", "held"]
    verdicts = [commit.verdict for commit in queue.commits]
    assert verdicts == ["no_code_change", "needs_review", "verified"]
    assert (queue.rounds, queue.approved, queue.wasted_starts, queue.runs_after_work) == (
        1,
        1,
        0,
        0,
    )
    assert (queue.differing_files, queue.messages_kept) == ([], 3)
    assert queue.signed is (True if can_sign else None)
    assert measure_suite_time(queue.runs)
