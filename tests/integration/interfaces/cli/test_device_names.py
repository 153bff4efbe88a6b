"""`waggle init --name`, and the names that commands show beside a device's id."""

from __future__ import annotations

import pytest
from tests.conftest import Forger
from tests.support.race.workspace import Workspace

from waggle.core.state.device_names import DeviceName
from waggle.core.state.facts import FactAssert
from waggle.core.state.task_entries import TaskAdd


def add_device(workspace: Workspace, name: str) -> str:
    """Add the log of a device that has recorded `name` and a fact, and return its short id."""
    fact = FactAssert(entity="db", attribute="port", value="5432")
    with workspace.space() as space:
        forger = Forger(space.objects)
        lines = [forger.make_line(DeviceName(name=name)), forger.make_line(fact)]
        forger.set_ref(forger.write_segment(lines))
        space.discover_logs()
    return forger.replica[:8]


def test_init_offers_sets_changes_and_removes_a_name(workspace: Workspace) -> None:
    assert "waggle init --name" in workspace.waggle("init").out
    assert workspace.json("log")["entries"] == []
    device = workspace.json("init", "--name", "laptop")["replica"]
    workspace.json("init", "--name", "laptop")
    assert len(workspace.json("log")["entries"]) == 1
    shown = workspace.waggle("init").out
    assert f"(device {device[:12]} [laptop])" in shown
    assert "--name" not in shown
    workspace.json("init", "--name", "desk")
    assert workspace.waggle("members").out.startswith(f"{device[:8]} [desk]  2 entries")
    assert workspace.json("init", "--name", "")["name"] is None
    assert workspace.waggle("members").out.startswith(f"{device[:8]}  3 entries")


def test_an_invalid_name_changes_nothing(workspace: Workspace) -> None:
    assert "nothing was changed" in workspace.waggle("init", "--name", "my laptop").err
    assert workspace.json("init")["created"]


def test_an_agent_in_a_race_cannot_name_the_device(workspace: Workspace) -> None:
    workspace.json("init")
    refused = workspace.run_in_subprocess("init", "--name", "x", env={"WAGGLE_RUN": "1"})
    assert "only the user can name a device" in refused.err


def test_a_name_is_shown_only_while_its_device_is_trusted(workspace: Workspace) -> None:
    own = workspace.json("init", "--name", "laptop")["replica"][:8]
    other = add_device(workspace, "Laptop")
    assert f"eve@{other} 2026" in workspace.waggle("fact", "get", "db").out
    caution = f'not trusted. It calls itself "Laptop", but is a different device from {own}'
    assert caution in workspace.waggle("members").out
    member = workspace.json("members")["members"][1]
    assert (member["name"], member["claimed_name"]) == (None, "Laptop")
    assert workspace.waggle("members", "trust", "Laptop", "--reason", "mine").status == 2

    assert f"{other} [Laptop]" in workspace.waggle("members", "trust", other, "--reason", "x").out
    assert f"has the same name as {own}" in workspace.waggle("members").out
    assert f"eve@{other} [Laptop]" in workspace.waggle("log").out
    assert f"eve@{other} [Laptop]" in workspace.waggle("fact", "get", "db").out
    assert "Laptop" not in workspace.waggle("fact", "get", "db", "--json").out

    workspace.json("members", "distrust", other, "--after", "2", "--reason", "stolen")
    assert "Laptop" not in workspace.waggle("fact", "get", "db").out


@pytest.mark.parametrize("name", ["x] (this device", "x\u202e"])
def test_an_invalid_name_in_another_log_is_ignored(workspace: Workspace, name: str) -> None:
    workspace.json("init")
    other = add_device(workspace, name)
    assert workspace.json("members")["members"][1]["claimed_name"] is None
    workspace.json("members", "trust", other, "--reason", "mine")
    assert f"\n{other}  2 entries" in workspace.waggle("members").out


def test_doctor_names_a_device_but_a_bug_report_does_not(workspace: Workspace) -> None:
    workspace.json("init")
    other = add_device(workspace, "attic")
    workspace.json("members", "trust", other, "--reason", "mine")
    with workspace.space() as space:
        forger = Forger(space.objects)
        forger.set_ref(forger.write_segment([forger.make_line(TaskAdd(title="fork"))]))
        space.discover_logs()
    log = f"the log of {forger.replica[:12]}"
    assert f"{log} [attic] has forked" in workspace.waggle("doctor", "--quick").out
    assert f"{log} has forked" in workspace.waggle("doctor", "--quick", "--json").out
    workspace.waggle("bug")
    assert f"{log} has forked" in (workspace.repo_root / "waggle-bug.md").read_text()
