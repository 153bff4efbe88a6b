"""`waggle members`: the devices, how much of each log is accepted, and trust decisions."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.conftest import Forger, World
from tests.support.race.workspace import Workspace
from tests.support.sync.hostile import YEAR_2100

from waggle.base.errors import ERROR_KINDS
from waggle.base.utils.text import format_epoch_ms
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.facts import FactAssert
from waggle.core.state.members import Join
from waggle.core.state.tasks import TaskAdd
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.members.trust import members


@pytest.fixture
def forger(workspace: Workspace) -> Iterator[Forger]:
    """Yield another replica whose three-entry log has reached this store."""
    workspace.json("init")
    with workspace.space() as space:
        forger = Forger(space.objects)
        forger.set_ref(
            forger.write_segment([forger.make_line(TaskAdd(title=f"forged {n}")) for n in range(3)])
        )
        space.discover_logs()
        yield forger


def list_titles(workspace: Workspace) -> list[str]:
    return sorted(task["title"] for task in workspace.json("tasks")["tasks"])


def test_members_are_listed_and_distrusted_and_trusted_again(
    workspace: Workspace, forger: Forger
) -> None:
    workspace.json("task", "add", "mine", "--as", "ann")
    own, other = workspace.json("members")["members"]
    assert (own["own"], own["entries"], own["admitted"], own["agents"]) == (True, 1, 1, ["ann"])
    assert (other["id"], other["entries"], other["agents"]) == (forger.replica, 3, ["eve"])
    assert other["last"] == "2026-01-01 00:00:00Z"
    assert other["held_back"] is other["decree"] is other["future"] is None

    prefix = forger.replica[:8]
    result = workspace.json("members", "distrust", prefix, "--after", "1", "--reason", "it lies")
    assert result["kind"] == "member.distrust"
    assert (result["member"]["admitted"], result["durable"]["frame"]) == (1, True)
    assert list_titles(workspace) == ["forged 0", "mine"]
    shown = workspace.waggle("members").out
    assert "1 of 3 entries accepted" in shown
    assert "distrusted after entry 1 since" in shown
    assert "it lies" in shown
    workspace.json("members", "distrust", prefix, "--reason", "all of it")
    assert list_titles(workspace) == ["mine"]
    assert (
        workspace.json("members", "trust", prefix, "--reason", "sorry")["member"]["admitted"] == 3
    )
    assert len(list_titles(workspace)) == 4
    assert workspace.waggle("verify").status == 0


def test_device_without_entries_shows_its_full_id(workspace: Workspace, tmp_path: Path) -> None:
    workspace.json("init")
    (own,) = workspace.json("members")["members"]
    assert own["id"] in workspace.waggle("members").out
    workspace.git("clone", "-q", str(workspace.repo_root), str(tmp_path / "other"))
    workspace.json("init", "--remote", "origin", cwd=tmp_path / "other")
    arguments = ("members", "trust")
    status, error = workspace.expect_error(
        *arguments, own["id"][:8], "--reason", "x", cwd=tmp_path / "other"
    )
    assert (status, "full id" in error["next"]) == (3, True)
    result = workspace.json(*arguments, own["id"], "--reason", "x", cwd=tmp_path / "other")
    assert result["member"]["id"] == own["id"]
    workspace.json("task", "add", "mine")
    assert own["id"] not in workspace.waggle("members").out


def test_trust_decision_is_idempotent(workspace: Workspace, forger: Forger) -> None:
    arguments = ("members", "distrust", forger.replica, "--reason", "x", "--key", "k")
    first = workspace.json(*arguments)
    workspace.json("members", "trust", forger.replica, "--reason", "y")
    again = workspace.json(*arguments)
    assert again["decree"] == first["decree"]
    (note,) = again["notes"]
    assert "a later trust decision about the same device takes precedence" in note
    assert len(workspace.entries("member.distrust")) == 1
    arguments = ("members", "trust", forger.replica, "--reason", "x", "--key", "k")
    assert workspace.expect_error(*arguments)[1]["code"] == "invalid"


def test_only_operator_can_make_trust_decisions(
    workspace: Workspace, forger: Forger, tmp_path: Path
) -> None:
    others = ({"WAGGLE_RUN": "1"}, {"WAGGLE_OPERATOR_KEY": str(tmp_path / "other.key")})
    (tmp_path / "other.key").write_text("ab" * 32)
    entry = forger.compute_ids([forger.make_line()])[0]
    for arguments in (("trust",), ("distrust",), ("admit", entry)):
        name, *more = arguments
        for env in others:
            call = ("members", name, "no such replica", *more, "--reason", "x")
            status, error = workspace.expect_error(*call, env=env)
            assert (status, error["code"]) == (6, "not_allowed"), (name, env)
    assert workspace.waggle("members", env=others[0]).status == 0
    assert workspace.json("log")["entries"][0]["kind"] == "task.add"


def test_a_fork_is_shown_and_settled(workspace: Workspace, forger: Forger) -> None:
    root = workspace.refs("refs/waggle/main")[forger.ref]
    lines = workspace.json("log", "--limit", "0")["entries"]
    before = lines[0]["id"]
    ids = []
    for title in ("left", "right"):
        line = forger.make_line(TaskAdd(title=title))
        ids.append(forger.compute_ids([line], before)[0])
        forger.set_ref(forger.write_segment([line], first=4, before=before, parents=(root,)))
        workspace.waggle("rebuild")
    assert len(list_titles(workspace)) == 3
    assert "two conflicting histories" in workspace.waggle("members").out
    shown = workspace.waggle("verify")
    assert ids[0] in shown.out
    assert ids[1] in shown.out
    assert shown.status == ERROR_KINDS["damaged"].status
    arguments = ("members", "admit", forger.replica[:6], ids[1][:12], "--reason", "ours")
    result = workspace.json(*arguments)
    assert (result["member"]["admitted"], result["member"]["forked"]) == (4, "settled")
    assert "right" in list_titles(workspace)
    shown = workspace.waggle("verify")
    assert shown.status == 0
    assert f"{ids[0]} and {ids[1]}.\n  This is resolved" in shown.out
    assert workspace.json("verify")["settled"] == [forger.replica]
    workspace.json("members", "distrust", forger.replica, "--reason", "after all")
    arguments = ("members", "admit", forger.replica[:6], ids[0][:12], "--reason", "no, theirs")
    assert ["has no effect yet" in note for note in workspace.json(*arguments)["notes"]] == [True]


def test_future_entries_are_shown_with_the_command_that_admits_them(workspace: Workspace) -> None:
    workspace.json("init")
    with workspace.space() as space:
        forger = Forger(space.objects)
        lines = [
            forger.make_line(TaskAdd(title=title), at=YEAR_2100 + n) for n, title in enumerate("ab")
        ]
        forger.set_ref(forger.write_segment(lines))
        space.discover_logs()
    assert list_titles(workspace) == []
    (other,) = (entry for entry in workspace.json("members")["members"] if not entry["own"])
    assert (other["held_back"], other["future"]) == ("future", "2100-01-01 00:00:00Z")
    (arguments,) = re.findall("`waggle (.*)`", workspace.waggle("members").out)
    workspace.json(*arguments.split(), "--reason", "its clock ran ahead")
    assert list_titles(workspace) == ["a", "b"]


def test_invalid_trust_commands_are_refused(workspace: Workspace, forger: Forger) -> None:
    def get_error_code(*arguments: str) -> str:
        return str(workspace.expect_error("members", *arguments)[1]["code"])

    reason = ("--reason", "x")
    assert get_error_code("trust", "0123", *reason) == "not_found"
    assert get_error_code("trust", "no id", *reason) == "invalid"
    assert get_error_code("trust", forger.replica) == "usage"
    assert get_error_code("distrust", forger.replica, "--after", "-1", *reason) == "usage"
    assert get_error_code("admit", forger.replica, "0" * 64, *reason) == "not_found"
    assert get_error_code("--space", "main", "trust", forger.replica, *reason) == "usage"
    assert get_error_code("trust", forger.replica, "--reason", "\udcff") == "invalid"
    assert get_error_code("trust", forger.replica, "--reason", "x" * 2000) == "invalid"
    assert workspace.entries("member.trust") == []
    unknown = "ab" * 16
    result = workspace.json("members", "trust", unknown, *reason)
    assert (result["member"]["id"], result["member"]["entries"]) == (unknown, 0)


def test_later_trust_decision_wins_regardless_of_clock(
    workspace: Workspace, forger: Forger
) -> None:
    workspace.json("members", "distrust", forger.replica, "--reason", "x")
    for _ in range(3):
        workspace.json("members", "trust", forger.replica, "--reason", "y")
        result = workspace.json("members", "distrust", forger.replica, "--reason", "z")
        assert result["member"]["admitted"] == 0
        assert result["notes"] == []
    made = [
        entry["made"]
        for kind in ("trust", "distrust")
        for entry in workspace.entries(f"member.{kind}")
    ]
    assert len(set(made)) == 7


def test_distrusting_own_log_explains_the_consequences(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "mine")
    (own,) = workspace.json("members")["members"]
    result = workspace.json("members", "distrust", own["id"], "--reason", "retired")
    assert ["in another clone" in note for note in result["notes"]] == [True]
    assert list_titles(workspace) == []
    workspace.json("members", "trust", own["id"], "--reason", "back", "--key", "k")
    assert list_titles(workspace) == ["mine"]


def test_names_from_a_log_cannot_move_the_cursor(workspace: Workspace, forger: Forger) -> None:
    workspace.json("task", "add", "x", "--as", "ann")
    hostile = json.dumps({"name": "e\u001b[2Jve"}).encode()
    line = forger.make_line().replace(b'{"name":"eve"}', hostile)
    root = workspace.refs("refs/waggle/main")[forger.ref]
    before = workspace.json("log", "--limit", "0")["entries"]
    last = next(entry["id"] for entry in before if entry["replica"] == forger.replica)
    forger.set_ref(forger.write_segment([line], first=4, before=last, parents=(root,)))
    workspace.waggle("rebuild")
    out = workspace.waggle("members").out
    assert "\x1b" not in out
    assert "ve" in out


def test_write_after_lease_expiry_updates_last_seen(world: World) -> None:
    space = world.open_space()
    ann = Agent(name="ann")
    space.append(Draft(body=Join(lease=60)), ann)
    world.clock.advance_ms(600_000)
    space.append(Draft(body=FactAssert(entity="a", attribute="b", value="c")), ann)
    world.clock.advance_ms(600_000)
    call = Context(cwd=str(space.repository.work_tree), environ={}, runtime=world.runtime)
    (agent,) = members(call).agents
    assert agent.state == "lapsed"
    assert agent.seen == format_epoch_ms(world.START_MS + 600_000)
