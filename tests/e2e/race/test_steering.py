"""A running agent is interrupted, and continues its conversation with what is new."""

from __future__ import annotations

import json
import os
import signal

from tests.support.race.revising_client import install_client
from tests.support.race.workspace import TEST, Workspace, wait_until

from waggle.agents.records.steering import AgentStop
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft


def test_conversation_gets_each_message_and_edit_once_across_a_kill(workspace: Workspace) -> None:
    def wait_in_turn(name: str) -> str:
        return f"RUN exec({workspace.mark_script(name) + workspace.wait_script('never')!r})\n"

    def await_turn(name: str) -> None:
        wait_until(lambda: workspace.count_marks(name) == 1, f"the turn {name}")

    install_client(workspace)
    first = f"use crimson\n{wait_in_turn('task')}"
    race = workspace.start(
        "race", first, "--agent", "claude", "--no-reviewer", "--test", TEST, group=True
    )
    task = race.wait_for_event("started")["task"]
    await_turn("task")
    workspace.json("remark", task, f"keep the parser\n{wait_in_turn('message')}")
    await_turn("message")
    os.killpg(race.process.pid, signal.SIGKILL)
    race.finish()

    workspace.json("task", "edit", task, "--prompt", "use teal")
    workspace.unblock("never")  # The quoted old text has the fake client's instruction.
    resumed = workspace.waggle("race", "--resume", "--task", task, "--json")
    (candidate,) = workspace.json("show", task)["candidates"]
    prompts = json.loads(workspace.content(candidate["commit"], "prompts.json"))
    assert ["keep the parser" in prompt for prompt in prompts] == [False, True, False], resumed
    assert "crimson" not in prompts[1]
    assert prompts[2].index("use teal") < prompts[2].index("use crimson")
    assert (len(workspace.entries("steer.receipt")), len(resumed.result["runs"])) == (1, 1)
    passages = workspace.json("transcript", task, "claude")["passages"]
    assert any("keep the parser" in passage["text"] for passage in passages)


def test_race_takes_an_edit_from_another_device_and_revises_a_finished_candidate(
    workspace: Workspace,
) -> None:
    remote, clone = workspace.directory / "hub.git", workspace.directory / "other"
    workspace.git("clone", "-q", "--bare", ".", str(remote))
    workspace.git("remote", "add", "origin", str(remote))
    workspace.git("clone", "-q", str(remote), str(clone))
    for directory in (clone, None):
        workspace.json("init", "--remote", "origin", cwd=directory)
        workspace.json("task", "add", f"a task in {directory}", cwd=directory)
        workspace.json("sync", cwd=directory)
    other = workspace.json("status", cwd=clone)["replica"]
    workspace.json("members", "trust", other, "--operator", "--reason", "mine")
    write = "open('note.md', 'w').write('x')\n"
    quick = workspace.write_agent("quick", write)
    wait = f"import sys\nif 'teal' not in sys.stdin.read(): exec({workspace.wait_script('no')!r})"
    race = workspace.start(
        "race", "use crimson", "--agent", quick, "--agent", workspace.write_agent("slow", wait)
    )
    task = race.wait_for_event("ended")["task"]
    wait_until(
        lambda: (
            workspace.json("sync", cwd=clone) and workspace.json("status", cwd=clone)["running"]
        ),
        "the race's sync",
    )
    assert "last seen" in workspace.waggle("status", cwd=clone).out
    workspace.json("task", "edit", task, "--prompt", "use teal", cwd=clone)
    workspace.json("sync", cwd=clone)
    result = race.finish().result
    assert [run["status"] for run in result["runs"]] == ["done", "empty", "done"]
    assert result["winner"]["id"] == result["runs"][2]["candidate"]


def test_one_time_limit_covers_an_agents_restarts(workspace: Workspace) -> None:
    agent = workspace.write_agent("slow", "import time\ntime.sleep(60)")
    race = workspace.start("race", "go", "--agent", agent, "--timeout", "6")
    workspace.waggle("remark", race.wait_for_event("started")["task"], "hurry")
    (run,) = race.finish().result["runs"]
    assert (run["status"], run["duration_ms"] // 1000) == ("timeout", 6)


def test_plain_command_restarts_with_its_task_the_message_and_its_files(
    workspace: Workspace,
) -> None:
    agent = workspace.write_agent(
        "plain",
        "import os, sys\nprompt = sys.stdin.read()\nif os.path.exists('part.txt'):\n"
        "    open('prompt.txt', 'w').write(prompt)\n    sys.exit()\n"
        f"open('part.txt', 'w').write('half')\n{workspace.mark_script('working')}"
        + workspace.wait_script("never"),
    )
    race = workspace.start("race", "write a report", "--agent", agent)
    task = race.wait_for_event("started")["task"]
    wait_until(lambda: workspace.count_marks("working") == 1, "the agent's start")
    workspace.json("remark", task, "keep it short")
    result = race.finish().result
    assert [run["status"] for run in result["runs"]] == ["done"]
    prompt = workspace.content(result["winner"]["commit"], "prompt.txt")
    assert (prompt.count("write a report"), prompt.count("keep it short")) == (1, 1)


def test_stop_from_the_log_leaves_an_outdated_candidate_to_a_resumed_race(
    workspace: Workspace,
) -> None:
    quick = workspace.write_agent("quick", "open('note.md', 'w').write('x')")
    slow = workspace.write_agent("slow", workspace.wait_script("never"))
    race = workspace.start("race", "use crimson", "--agent", quick, "--agent", slow)
    task = race.wait_for_event("ended")["task"]
    workspace.json("task", "edit", task, "--prompt", "use teal")
    with workspace.space() as space:  # as another device's `waggle stop` arrives
        space.append(Draft(body=AgentStop(task=task)), Agent(name="me"))
    assert [run["status"] for run in race.finish().result["runs"]] == ["done", "stopped"]
    resumed = workspace.waggle("race", "--resume", "--task", task, "--json")
    assert [run["status"] for run in resumed.result["runs"]] == ["done", "stopped", "done"]
