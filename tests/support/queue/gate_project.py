"""A project with real tests, on which the queue's gate judges scripted changes."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
from tests.support.queue.queue_project import QueueProject

from waggle.testrunner.suites.note_cache import TIMINGS
from waggle.workqueue.integration import loader
from waggle.workqueue.scheduling import retries

TEST = f"{sys.executable} -B -m unittest discover -s tests -t ."
APP = "def total(items):\n    return sum(items)\n"


def write_test(body: str, name: str = "total", imports: str = "app") -> str:
    return (
        f"import unittest, {imports}\n\n\nclass Case(unittest.TestCase):\n"
        f"    def test_{name}(self):\n        {body}\n"
    )


CHECK = "self.assertEqual(app.total([1, 2]), 3)"
PROJECT = {"app.py": APP, "tests/__init__.py": "", "tests/test_app.py": write_test(CHECK)}


class Project(QueueProject):
    """A unittest project whose agent writes the files that its task names."""

    def change(self, files: Mapping[str, str | None], *options: str, then: str = "") -> str:
        """Add a task that writes `files`, deleting those that are None."""
        steps = [
            f"os.remove({path!r})" if text is None else f"open({path!r}, 'w').write({text!r})"
            for path, text in files.items()
        ]
        prompt = "; ".join(["import os", *steps, then])
        return self.task(f"change {' '.join(files)}", "--prompt", prompt, *options)

    def run_queue(self, *options: str, status: int = 0, test: str = TEST) -> dict[str, Any]:
        branch: dict[str, Any] = self.work("--test", test, *options, status=status).result["branch"]
        return branch

    def list_verdicts(self) -> list[dict[str, Any]]:
        return [entry["verdict"] for entry in self.entries("candidate.publish")]

    def list_kinds(self) -> list[str]:
        return [verdict["kind"] for verdict in self.list_verdicts()]

    def list_test_runs(self) -> list[str]:
        (timings,) = (self.repo_root / ".git").rglob(TIMINGS[-1])
        return [json.loads(line)["purpose"] for line in timings.read_text().splitlines()]


@pytest.fixture
def project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Project]:
    queue_project = Project(tmp_path, monkeypatch, capfd)
    queue_project.commit(PROJECT)
    queue_project.json("init")
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 1)
    monkeypatch.setattr(loader, "EARLY_EXIT_MS", 0)
    yield queue_project
    queue_project.close()
