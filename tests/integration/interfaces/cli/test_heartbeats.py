"""`waggle join`, `beat` and `leave`, and how `members` shows agents."""

from __future__ import annotations

import subprocess
import sys
from typing import Any

import pytest
from tests.support.race.workspace import Workspace

from waggle.core.log.format.heartbeat import NOTE_CHARS_MAX

SECRET = "ghp_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"
TRACE = """
import sys
from waggle.__main__ import main
try:
    main()
finally:
    print(*sys.modules, file=sys.stderr)
"""


@pytest.fixture
def team(workspace: Workspace) -> Workspace:
    """Return a test repository with an initialized store."""
    workspace.json("init")
    return workspace


def list_agents(workspace: Workspace) -> dict[str, dict[str, Any]]:
    return {entry["name"]: entry for entry in workspace.json("members")["agents"]}


def test_agent_joins_sends_heartbeat_and_leaves(team: Workspace) -> None:
    arguments = ("--role", "build", "--role", "deploy", "--lease", "600", "--as", "ann")
    joined = team.json("join", *arguments, "--model", "m1", env={"WAGGLE_SESSION": "s1"})
    assert (joined["agent"], joined["roles"], joined["lease"]) == ("ann", ["build", "deploy"], 600)
    task = team.json("task", "add", "parse")["task"]["id"]
    heartbeat = team.json("beat", "--as", "ann", "--note", "reading", "--doing", task[:8])
    assert (heartbeat["joined"], heartbeat["back"], heartbeat["doing"]) == (None, False, task)
    ann = list_agents(team)["ann"]
    assert (ann["state"], ann["note"], ann["doing"]) == ("alive", "reading", task)
    assert (ann["session"], ann["model"], ann["roles"]) == ("s1", "m1", ["build", "deploy"])
    assert ann["lease"] == 600
    assert ann["level"] == 0
    assert ann["phi"] is None, "no sync daemon is running"
    team.json("leave", "--as", "ann", "--reason", "done")
    ann = list_agents(team)["ann"]
    assert (ann["state"], ann["reason"], ann["note"]) == ("left", "done", "")
    assert [entry["by"]["name"] for entry in team.entries("agent.join")] == ["ann"]
    assert len(team.entries("agent.leave")) == 1


def test_heartbeats_create_no_entries_or_git_objects(team: Workspace) -> None:
    team.json("join", "--as", "ann")
    entries = len(team.json("log", "--limit", "0")["entries"])
    objects = team.git("count-objects", "-v")
    for number in range(20):
        team.json("beat", "--as", "ann", "--note", str(number))
    assert len(team.json("log", "--limit", "0")["entries"]) == entries
    assert team.git("count-objects", "-v") == objects
    assert list_agents(team)["ann"]["note"] == "19"


def test_heartbeat_joins_agent_automatically(team: Workspace) -> None:
    first = team.json("beat", "--as", "ann")
    assert first["joined"] == team.json("log")["entries"][0]["id"]
    assert team.json("beat", "--as", "ann")["joined"] is None
    assert "was not a member, so it has joined" in team.waggle("beat", "--as", "bob").out
    team.json("leave", "--as", "ann")
    again = team.json("beat", "--as", "ann")
    assert again["joined"] not in {None, first["joined"]}
    assert list_agents(team)["ann"]["state"] == "alive"


def test_automatic_rejoin_keeps_roles_and_lease(team: Workspace) -> None:
    team.json("join", "--role", "build", "--lease", "900", "--as", "ann")
    team.json("leave", "--as", "ann")
    team.json("beat", "--as", "ann")
    ann = list_agents(team)["ann"]
    assert (ann["roles"], ann["lease"]) == (["build"], 900)


def test_lost_heartbeat_file_does_not_cause_second_join(team: Workspace) -> None:
    team.json("join", "--lease", "900", "--as", "ann")
    (team.repo_root / ".git" / "waggle" / "beats" / "main.db").unlink()
    assert list_agents(team)["ann"]["state"] == "alive", "joining counts as a heartbeat"
    heartbeat = team.json("beat", "--as", "ann")
    assert heartbeat["joined"] is None
    assert list_agents(team)["ann"]["lease"] == 900


def test_a_repeated_key_gives_the_first_result(team: Workspace) -> None:
    first = team.json("join", "--lease", "60", "--as", "ann", "--key", "k1")
    again = team.json("join", "--lease", "60", "--as", "ann", "--key", "k1")
    assert (again["join"], again["lease"]) == (first["join"], 60)
    left = team.json("leave", "--as", "ann", "--key", "k2")
    assert team.json("leave", "--as", "ann", "--key", "k2")["leave"] == left["leave"]
    assert len(team.entries("agent.leave")) == 1
    assert team.expect_error("leave", "--as", "ann", "--key", "k1")[1]["code"] == "invalid"


def test_invalid_membership_commands_are_refused(team: Workspace) -> None:
    def get_error_code(*arguments: str) -> str:
        return str(team.expect_error(*arguments, "--as", "ann")[1]["code"])

    assert get_error_code("leave") == "not_found"
    assert get_error_code("join", "--lease", "9") == "usage"
    assert get_error_code("join", "--lease", "700000") == "usage"
    assert get_error_code("join", "--role", "Not A Word") == "invalid"
    assert get_error_code("beat", "--note", "x" * (NOTE_CHARS_MAX + 1)) == "limit"
    assert get_error_code("beat", "--note", "\udcff") == "invalid"
    assert get_error_code("beat", "--doing", "abcd1234") == "not_found"
    assert get_error_code("beat", "--note", f"the token is {SECRET}") == "held"
    assert list_agents(team) == {}
    team.json("join", "--as", "ann")
    team.json("leave", "--as", "ann")
    assert get_error_code("leave") == "not_found"


def test_members_shows_agents_under_their_replica(team: Workspace) -> None:
    team.json("join", "--role", "build", "--as", "ann")
    team.json("beat", "--as", "ann", "--note", "at\u001b[2J it")
    team.json("join", "--as", "bob")
    team.json("leave", "--as", "bob", "--reason", "done")
    team.json("task", "add", "x", "--as", "cat")
    out = team.waggle("members").out
    replica, ann, bob = out.splitlines()
    assert "(this device)" in replica
    assert "cat" in replica, "an agent that never joined is unaffected"
    assert "ann: alive since" in ann
    assert "roles build: at" in ann
    assert "bob: left since" in bob
    assert bob.endswith(": done")
    assert "\x1b" not in out


def test_agents_of_other_clones_are_seen_after_a_sync(team: Workspace) -> None:
    hub, other = team.directory / "hub.git", team.directory / "other"
    team.git("init", "-q", "--bare", str(hub))
    team.git("clone", "-q", str(team.repo_root), str(other))
    team.json("init", cwd=other)
    team.json("join", "--as", "ann", "--lease", "600")
    team.json("beat", "--as", "ann", "--note", "here")
    team.json("sync", str(hub))
    team.json("sync", str(hub), cwd=other)
    (ann,) = team.json("members", cwd=other)["agents"]
    assert (ann["name"], ann["state"], ann["lease"]) == ("ann", "alive", 600)
    assert ann["note"] == "here"
    team.json("leave", "--as", "ann")
    team.json("sync", str(hub))
    team.json("sync", str(hub), cwd=other)
    (ann,) = team.json("members", cwd=other)["agents"]
    assert ann["state"] == "left"


def test_heartbeat_imports_no_heavy_modules(subprocess_workspace: Workspace) -> None:
    subprocess_workspace.json("init")
    subprocess_workspace.json("join", "--as", "ann")
    process = subprocess.run(
        [sys.executable, "-c", TRACE, "beat", "--as", "ann"],
        cwd=subprocess_workspace.repo_root,
        env=subprocess_workspace.env,
        capture_output=True,
        text=True,
        check=True,
    )
    assert "ann is a member" in process.stdout
    loaded = {name.partition(".")[0] for name in process.stderr.split()}
    assert not loaded & {"pygit2", "zenoh", "cryptography", "rich", "asyncio"}


def test_a_copied_store_has_no_members_of_its_own(team: Workspace) -> None:
    team.json("join", "--as", "ann")
    team.json("seal")
    copy = team.directory / "copy"
    subprocess.run(["cp", "-a", str(team.repo_root), str(copy)], check=True)
    heartbeat = team.json("beat", "--as", "ann", cwd=copy)
    assert heartbeat["joined"] is not None
    found = team.json("members", cwd=copy)["agents"]
    assert len({entry["replica"] for entry in found}) == 2
