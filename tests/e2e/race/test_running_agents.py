"""Running agents are shown on their device and on others, and only while they run."""

from __future__ import annotations

import re
from unittest import mock

import pytest
from tests.support.race.workspace import FIX, TEST, Workspace

from waggle.agents.races import running
from waggle.agents.races.event_log import record_race_state
from waggle.agents.races.run_planning import plan_runs_and_claim_task
from waggle.agents.races.running import list_running_agents
from waggle.agents.records.runs import RunEnd, RunPhase, list_open_runs
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd


def write_waiting_agent(workspace: Workspace) -> str:
    script = "print('reading \\x1b[2J calc.py', flush=True)\n" + workspace.wait_script("go")
    return workspace.write_agent("slow", script + workspace.write_script("calc.py", FIX))


def test_a_workers_agent_is_shown_until_the_worker_is_killed(workspace: Workspace) -> None:
    remote, clone = workspace.directory / "hub.git", workspace.directory / "other"
    workspace.json("init")
    workspace.json("task", "add", "Polish the lantern")
    worker = workspace.start("work", "--agent", write_waiting_agent(workspace), "--test", TEST)
    worker.wait_for_event("doing")
    (local,) = workspace.json("status")["running"]
    assert (local["agent"], local["phase"], local["is_local"]) == ("slow", "agent", True)
    text = workspace.waggle("status", "--verbose").out
    assert re.search(r"running  task \w{8} Polish.*: slow, working, \d+ s\n  \| read", text)
    assert "\x1b" not in text

    workspace.git("clone", "-q", "--bare", ".", str(remote))
    workspace.git("clone", "-q", str(remote), str(clone))
    workspace.json("sync", str(remote))
    workspace.json("init", "--remote", "origin", cwd=clone)
    workspace.json("sync", cwd=clone)
    (other,) = workspace.json("status", cwd=clone)["running"]
    assert (other["phase"], other["started_ms"]) == ("agent", local["started_ms"])
    assert (other["is_local"], other["last_action"]) == (False, "")

    worker.process.kill()
    worker.process.wait()
    workspace.unblock("go")
    assert workspace.json("status")["running"] == []


def test_a_races_agent_is_shown_in_its_tests_and_not_afterwards(workspace: Workspace) -> None:
    workspace.commit({"wait.py": workspace.wait_script("tests")})
    test = f"grep -q + calc.py && {TEST.replace('tests/calc_exam.py', 'wait.py')}"
    race = workspace.start("race", "go", "--agent", workspace.write_fixer(), "--test", test)
    race.wait_for_event("checking")
    with workspace.space() as space:
        assert [item.phase for item in list_running_agents(space)] == ["tests"]
        workspace.unblock("tests")
        race.finish()
        assert list_running_agents(space) == []
    phases = [entry["phase"] for entry in workspace.entries("run.phase")]
    assert phases == ["setup", "agent", "tests", "over"]


def test_another_devices_race_is_listed_only_while_it_sends_heartbeats(
    space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    me = Agent(name="me")
    task = space.append(Draft(body=TaskAdd(title="paint")), me).id
    plan_runs_and_claim_task(space, task, ["true"], me)
    space.append(Draft(body=RunPhase(task=task, slot=1, phase="agent")), me)
    (before,) = list_open_runs(space.refresh_view(), 0, task)
    record_race_state(space, task, "alive")
    (after,) = list_open_runs(space.refresh_view(), 0, task)
    assert (after.phase, after.started_at) == ("agent", before.started_at)
    assert after.seen_at > before.seen_at

    monkeypatch.setattr(LocalSpace, "replica", "another", raising=False)
    assert len(list_running_agents(space)) == 1
    monkeypatch.setattr(running, "RACE_SILENCE_MS_MAX", -1)
    assert list_running_agents(space) == []


def test_diff_and_transcript_with_several_agents_and_a_resumed_one(workspace: Workspace) -> None:
    script = workspace.write_script("calc.py", FIX) + "print('busy', flush=True)\n"
    names = ("ann", "ben")
    agents = [workspace.write_agent(name, script + workspace.wait_script("go")) for name in names]
    race = workspace.start("race", "go", "--agent", agents[0], "--agent", agents[1], "--test", TEST)
    for name in names:
        race.ensure_event("doing", name)
    task = workspace.json("status")["running"][0]["task"]
    assert f"`waggle diff {task[:8]} ann`" in workspace.json("diff", task)["unfinished"]

    with workspace.space() as space:  # what a run that was paused and then resumed has recorded
        for body in (
            RunEnd(task=task, slot=1, status="paused"),
            RunPhase(task=task, slot=1, phase="agent"),
        ):
            space.append(Draft(body=body), Agent(name="ann"))
    assert workspace.json("transcript", task, "ann")["status"] == "unfinished"
    workspace.unblock("go")
    race.finish()


def test_event_log_is_read_once_for_all_agents_of_a_task(space: LocalSpace) -> None:
    me = Agent(name="me")
    task = space.append(Draft(body=TaskAdd(title="paint")), me).id
    plan_runs_and_claim_task(space, task, ["true", "false"], me)
    for slot in (1, 2):
        space.append(Draft(body=RunPhase(task=task, slot=slot, phase="agent")), me)
    with mock.patch.object(running, "read_events", return_value=[]) as read_events:
        list_running_agents(space)
    assert read_events.call_count == 1
