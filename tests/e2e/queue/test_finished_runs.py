"""A worker that is stopped after its agent has exited: the next one starts no other agent."""

from __future__ import annotations

import asyncio
import signal
from pathlib import Path

import pytest
from tests.support.race.workspace import InProcessWorkspace

from waggle.agents.runs.checkpointer import Checkpointer
from waggle.workqueue.workers import task_runner
from waggle.workqueue.workers.delivery import Delivery


@pytest.mark.parametrize(
    ("step", "window_s", "agent_runs"),
    [
        pytest.param((Delivery, "publish"), 1e6, 1, id="while testing"),
        pytest.param((Checkpointer, "save_final"), -1.0, 1, id="while saving"),
        pytest.param((Checkpointer, "save_final"), 1e6, 2, id="by the signal that ended the agent"),
    ],
)
def test_next_worker_judges_finished_work_whichever_agents_it_has(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    step: tuple[type, str],
    window_s: float,
    agent_runs: int,
) -> None:
    async def stop_worker(*_: object) -> None:
        signal.raise_signal(signal.SIGTERM)
        await asyncio.Event().wait()

    project = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    script = f"{project.mark_script('ran')}open('note.md', 'w').write('x')"
    project.json("init")
    project.json("task", "add", "Add a note")
    with monkeypatch.context() as patch:
        patch.setattr(*step, stop_worker)
        patch.setattr(task_runner, "SAME_SIGNAL_WINDOW_S", window_s)
        project.waggle("work", "--agent", project.write_agent("one", script), "--test", "true")
    assert not project.entries("candidate.publish")
    project.waggle("work", "--agent", project.write_agent("two", script), "--test", "true")
    assert project.count_marks("ran") == agent_runs
    assert project.git("show", "waggle/next:note.md") == "x"
    project.close()
