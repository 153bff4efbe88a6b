"""A worker that is stopped after its agent has exited: the next one starts no other agent."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path
from unittest import mock

import pytest
from tests.support.queue.canaries import terminate_canaries
from tests.support.race.fixtures import workspace
from tests.support.race.workspace import TEST, InProcessWorkspace, Workspace, wait_until
from tests.support.snapshots import force_trust

from waggle.agents.records.runs import FinishedWork
from waggle.agents.runs.checkpointer import Checkpointer
from waggle.core.log.space import LocalSpace
from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.workers import finished_runs
from waggle.workqueue.workers.delivery import Delivery

__all__ = ["workspace"]


@pytest.mark.parametrize(
    ("step", "signals_children", "agent_runs"),
    [
        pytest.param((Delivery, "publish"), False, 1, id="while testing"),
        pytest.param((Checkpointer, "save_final"), False, 1, id="while saving"),
        pytest.param(
            (Checkpointer, "save_final"), True, 2, id="by the signal that ended the agent"
        ),
    ],
)
def test_next_worker_judges_finished_work_whichever_agents_it_has(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    *,
    step: tuple[type, str],
    signals_children: bool,
    agent_runs: int,
) -> None:
    real_step = getattr(*step)

    async def stop_worker(*args: object) -> None:
        if signals_children:
            terminate_canaries()
        signal.raise_signal(signal.SIGTERM)
        if step == (Delivery, "publish"):
            await asyncio.Event().wait()  # until the stop cancels it
        await real_step(*args)

    project = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    script = f"{project.mark_script('ran')}open('note.md', 'w').write('x'); print('Why.')"
    project.json("init")
    project.json("task", "add", "Add a note")
    with monkeypatch.context() as patch:
        patch.setattr(*step, stop_worker)
        if signals_children:  # however slow the machine is
            patch.setattr(finished_runs, "SAME_SIGNAL_WINDOW_S", 60.0)
        project.waggle("work", "--agent", project.write_agent("one", script), "--test", "true")
    assert not project.entries("candidate.publish")
    project.waggle("work", "--agent", project.write_agent("two", script), "--test", "true")
    assert project.count_marks("ran") == agent_runs
    assert project.git("show", "waggle/next:note.md") == "x"
    assert project.entries("candidate.publish")[0]["report"] == "Why."
    project.close()


@pytest.mark.parametrize(("stop_s", "is_kept"), [(999.9, False), (1000.5, False), (1002, True)])
def test_exit_is_compared_with_the_time_of_the_stop_however_long_the_save_takes(
    tmp_path: Path, stop_s: float, *, is_kept: bool
) -> None:
    outcome = tmp_path / "outcome.json"
    outcome.touch()
    os.utime(outcome, (1000, 1000))
    attempt = mock.Mock(outcome_path=str(outcome))
    attempt.space.runtime.now_ms.return_value = 5000 * 1000

    async def stop() -> None:
        async with finished_runs.discard_exit_if_signaled(attempt, [], lambda: int(stop_s * 1000)):
            terminate_canaries()
            raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(stop())
    assert outcome.exists() == is_kept


def test_another_device_judges_finished_work_without_an_agent(workspace: Workspace) -> None:
    remote, clone = workspace.directory / "hub.git", workspace.directory / "other"
    wait = workspace.mark_script("testing") + workspace.wait_script("go")
    workspace.commit({"wait.py": f"import calc, os\nif os.path.exists('note.md'): exec({wait!r})"})
    workspace.git("clone", "-q", "--bare", ".", str(remote))
    workspace.git("remote", "add", "origin", str(remote))
    workspace.git("clone", "-q", str(remote), str(clone))
    workspace.json("init", "--remote", "origin")
    workspace.json("task", "add", "Add a note")
    script = f"{workspace.mark_script('ran')}open('note.md', 'w').write('x'); print('Why.')"
    test = TEST.replace("tests/calc_exam.py", "wait.py")
    work = ("work", "--agent", workspace.write_agent("one", script), "--test", test)
    worker = workspace.start(*work)
    worker.wait_for_event("checking")
    wait_until(lambda: workspace.count_marks("testing") > 0, "the candidate's tests")
    worker.process.terminate()
    worker.finish()
    workspace.unblock("go")
    with workspace.space() as space:
        first = space.replica
    workspace.json("init", "--remote", "origin", cwd=clone)
    workspace.json("sync", cwd=clone)
    workspace.json("members", "trust", first, "--operator", "--reason", "mine", cwd=clone)
    workspace.waggle(*work, cwd=clone)
    assert workspace.count_marks("ran") == 1
    assert workspace.git("-C", str(clone), "show", "waggle/next:note.md") == "x"
    assert workspace.json("next", cwd=clone)["results"][0]["briefing"]["report"] == "Why."


@pytest.mark.parametrize("is_trusted", [False, True])
def test_only_a_trusted_device_can_declare_a_checkpoint_finished(
    space: LocalSpace, monkeypatch: pytest.MonkeyPatch, *, is_trusted: bool
) -> None:
    work = FinishedWork(checkpoint="1" * 40, text_hash="2" * 16, message="its own message")
    monkeypatch.setattr(finished_runs, "list_finished_work", lambda *_: [("other", "sh", work)])
    if is_trusted:
        force_trust(monkeypatch, {"other"})
    attempt = mock.Mock(space=space)
    attempt.steering.text_hash = work.text_hash
    attempt.steering.has_news.return_value = False
    plan = AttemptPlan(task="3" * 64, agent="a", base="", initial_change=("", work.checkpoint))
    adopted, _ = finished_runs.adopt_finished_work(attempt, plan)
    assert (adopted is not None) == is_trusted
