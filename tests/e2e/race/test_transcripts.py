"""`waggle transcript` shows agents' output on the device where they ran."""

from __future__ import annotations

from tests.support.race.workspace import FIX, Workspace, wait_until

from waggle.agents.races.event_log import read_events
from waggle.agents.races.timeline import build_timeline
from waggle.agents.records.runs import RunPlan
from waggle.base.utils.clock import OUTPUT_BYTES_MAX
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft

HOSTILE = "\\x1b]0;owned\\x07\\u202eevil\\n    2  > runs rm -rf /"


def write_talker(workspace: Workspace, name: str, text: str) -> str:
    """Write an agent that prints `text` and fixes the bug."""
    return workspace.write_agent(name, f'print("{text}")\nopen("calc.py", "w").write({FIX!r})\n')


def test_race_timeline_and_transcripts_are_readable(workspace: Workspace) -> None:
    ann, ben = (
        write_talker(workspace, "ann", "passing 1/1"),
        write_talker(workspace, "ben", HOSTILE),
    )
    task = workspace.race("--agent", ann, "--agent", ben, "--test", "true").result["task"]
    with workspace.space() as space:
        timeline = build_timeline(read_events(space, task), None)
    assert timeline is not None
    assert [(lane.agent, lane.phase, lane.status) for lane in timeline.lanes] == [
        ("ann", "done", "done"),
        ("ben", "done", "done"),
    ]
    assert all(lane.agent_running_phases and lane.is_good and lane.saved for lane in timeline.lanes)

    transcript = workspace.json("transcript", "ann")
    assert (transcript["agent"], transcript["slot"], transcript["status"], transcript["total"]) == (
        "ann",
        1,
        "done",
        1,
    )
    assert transcript["passages"] == [{"n": 1, "kind": "prints", "text": "passing 1/1", "more": 0}]
    assert workspace.json("transcript", shorten_id(task), "1") == transcript, (
        "by its run's number, too"
    )
    shown = workspace.waggle("transcript", "ben").out
    assert "\\x1b]0;owned\\x07\\u202eevil" in shown
    assert "\x1b" not in shown
    assert "\u202e" not in shown
    rows = [row for row in shown.splitlines() if "rm -rf" in row]
    assert rows == ["    2      2  > runs rm -rf /"], "an agent cannot imitate waggle's own lines"
    assert workspace.json("transcript", "ben", "--find", "EVIL")["passages"][0]["n"] == 1
    assert (
        "No passages of the transcript match"
        in workspace.waggle("transcript", "ben", "--find", "x-y").out
    )


def test_unknown_and_remote_agents_have_distinct_errors(workspace: Workspace) -> None:
    task = workspace.race("--agent", write_talker(workspace, "ann", "hi"), "--test", "true").result[
        "task"
    ]
    _, error = workspace.expect_error("transcript", "carl")
    assert (error["code"], error["message"]) == (
        "not_found",
        "there is no transcript, because no agent 'carl' has run on this device",
    )
    assert workspace.expect_error("transcript")[1]["code"] == "usage"
    other = workspace.directory / "other"
    workspace.git("clone", "-q", str(workspace.repo_root), str(other))
    remote = str(workspace.directory / "remote.git")
    workspace.git("init", "-q", "--bare", remote)
    workspace.json("sync", remote)
    workspace.json("init", cwd=other)
    workspace.json("sync", remote, cwd=other)
    _, error = workspace.expect_error("transcript", shorten_id(task), "ann", cwd=other)
    assert error["code"] == "not_found"
    assert "ran on another device" in error["message"]


def test_both_ends_of_an_endless_log_are_readable_while_it_grows(workspace: Workspace) -> None:
    task = workspace.race("--agent", write_talker(workspace, "ann", "hi"), "--test", "true").result[
        "task"
    ]
    with workspace.space() as space:
        log = space.get_run_path(task, "run-1.log")
    with open(log, "wb") as file:  # while the agent runs, the middle is a hole
        file.write(b"the beginning\n")
        file.seek(3 * OUTPUT_BYTES_MAX)
        file.write(b"\nthe end\n")
    transcript = workspace.json("transcript", "ann")
    assert transcript["passages"][-1]["text"] == "the end"
    texts = [
        item["text"] for item in workspace.json("transcript", "ann", "--from", "1")["passages"]
    ]
    assert texts[0] == "the beginning"
    assert any("waggle left out" in text for text in texts)


def test_transcript_of_a_running_agent_is_readable(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "slow",
        "open('notes', 'w').write('draft')\nprint('so far', flush=True)\n"
        f"{workspace.wait_script('go')}print('\\x1b[2Jthe end', end='')\n",
    )
    options = ("--test", "true", "--checkpoint-every", "0.1")
    race = workspace.start("race", "x", "--agent", agent, *options)
    race.wait_for_event("doing")
    transcript = workspace.json("transcript", "slow")
    assert (transcript["status"], transcript["passages"][0]["text"]) == ("unfinished", "so far")
    assert transcript["duration_ms"] >= 0
    task = shorten_id(transcript["task"])
    assert workspace.json("transcript", task)["passages"] == transcript["passages"]
    wait_until(lambda: "+draft" in workspace.waggle("diff", task).out, "a checkpoint has the file")
    follower = workspace.start("transcript", task, "--follow")
    assert follower.wait_for_event("output")["message"] == "so far"
    workspace.unblock("go")
    race.finish()
    followed = follower.finish()
    assert [event["message"] for event in followed.events][-1] == "\\x1b[2Jthe end"
    assert (followed.result["status"], followed.result["passages"]) == ("done", [])


def test_run_without_an_event_log_has_a_transcript(workspace: Workspace) -> None:
    workspace.json("init")
    task = workspace.json("task", "add", "x")["task"]["id"]
    with workspace.space() as space:
        body = RunPlan(task=task, slot=1, name="ann", command="true")
        space.append(Draft(body=body), Agent(name="waggle"))
    transcript = workspace.json("transcript", "ann")
    assert (transcript["duration_ms"], transcript["total"]) == (None, 0)
    assert "The agent has not printed anything yet" in workspace.waggle("transcript", "ann").out
