"""Races and queue runs keep the machine awake while there is work, and only then."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.inhibitors import FakeInhibitors
from tests.support.race.workspace import TEST, InProcessWorkspace, Workspace, is_alive, wait_until

from waggle.workqueue.workers import worker
from waggle.workqueue.workers.start_conditions import StartConditions

WITH_SYSTEMD = """\
from waggle.__main__ import main
from waggle.base.utils import keep_awake
keep_awake.SYSTEMD_RUNTIME_DIR = "/"
main()
"""


@pytest.fixture
def project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Workspace]:
    created = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    yield created
    created.close()


def test_race_starts_one_inhibitor_that_ends_with_it(project: Workspace) -> None:
    inhibitors = FakeInhibitors(project.directory / "bin")
    path = f"{inhibitors.directory}{os.pathsep}{os.environ['PATH']}"
    race = ("race", "fix it", "--agent", project.write_fixer(), "--test", TEST)
    subprocess.run(
        [sys.executable, "-c", WITH_SYSTEMD, *race],
        cwd=project.repo_root,
        env={**project.env, "PATH": path, "WAGGLE_KEEP_AWAKE": "1"},
        capture_output=True,
        check=True,
    )
    wait_until(lambda: bool(inhibitors.list_calls()), "the inhibitor has started")
    ((pid, _),) = inhibitors.list_calls()
    wait_until(lambda: not is_alive(pid), "the inhibitor ends")


def test_worker_postpones_sleep_only_for_tasks_that_it_can_start(
    project: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    def count_postponements() -> int:
        calls, rounds = list[None](), iter((False, True))
        monkeypatch.setattr(worker, "postpone_sleep", lambda: calls.append(None))
        monkeypatch.setattr(worker.Worker, "_should_exit", lambda *_: next(rounds))
        monkeypatch.setattr(worker.Worker, "_clamp_to_end_time", lambda *_: 0.0)
        project.waggle("work", "--agent", project.write_fixer(), "--test", TEST)
        assert next(rounds, None) is None, "the worker ran one round"
        return len(calls)

    monkeypatch.setattr(StartConditions, "explain_usage_limit", lambda *_: "a usage limit")
    project.json("init")
    assert count_postponements() == 0, "the queue is empty"
    project.json("task", "add", "fix it")
    assert count_postponements() == 1, "the task waits for the usage limit to end"
    project.json("pause")
    assert count_postponements() == 0, "the queue is paused"
