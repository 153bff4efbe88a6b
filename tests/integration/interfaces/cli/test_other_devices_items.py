"""The items about another device's worker and log, between two real clones."""

from __future__ import annotations

import pytest
from tests.conftest import git
from tests.support.race.fixtures import workspace
from tests.support.race.workspace import wait_until

from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.claims import TaskClaim
from waggle.interfaces import system
from waggle.interfaces.registry import REGISTRY

__all__ = ["workspace"]


@pytest.fixture
def second(workspace):
    """Return the directory of a clone, which the first device trusts and has synced with."""
    git(workspace.directory, "clone", "-q", "--bare", "project", "hub.git")
    workspace.git("remote", "add", "origin", str(workspace.directory / "hub.git"))
    git(workspace.directory, "clone", "-q", "hub.git", "second")
    clone = workspace.directory / "second"
    workspace.json("init", "--remote", "origin")
    device = workspace.json("init", "--remote", "origin", cwd=clone)["replica"]
    workspace.json("members", "trust", device, "--reason", "mine")
    workspace.json("task", "add", "Fix the sum", cwd=clone)
    workspace.json("sync", cwd=clone)
    workspace.json("sync")
    return clone


def sync_and_list_items(workspace):
    workspace.waggle("sync")
    return {item["kind"]: item for item in workspace.json("status")["attention"]}


def test_a_worker_that_lets_its_claim_expire_is_lost_until_it_works_again(workspace, second):
    (task,) = (row["id"] for row in workspace.json("task", "list")["tasks"])
    runtime = system.create_runtime()

    def claim(lease_s):
        with LocalSpace(find_repository(str(second), {}), "main", REGISTRY, runtime) as space:
            space.append(Draft(body=TaskClaim(task=task, lease_s=lease_s)), Agent(name="worker-1"))
        workspace.json("sync", cwd=second)

    claim(lease_s=1)
    wait_until(lambda: "no worker" in sync_and_list_items(workspace), "the claim has expired")
    claim(lease_s=900)
    assert sync_and_list_items(workspace) == {}


def test_distrusting_an_invalid_log_keeps_its_entries_and_ends_the_failed_sync(workspace, second):
    device, hub = workspace.json("init", cwd=second)["replica"], workspace.directory / "hub.git"
    (ref,) = (name for name in git(hub, "for-each-ref").split() if name.endswith(f"main/{device}"))
    unsigned = git(hub, "commit-tree", f"{ref}^{{tree}}", "-p", ref, "-m", "Damage").strip()
    git(hub, "update-ref", ref, unsigned)
    items = sync_and_list_items(workspace)
    assert items.keys() == {"invalid log", "sync"}
    distrust = items["invalid log"]["actions"][0]
    options = [f"--{name}={value}" for name, value in distrust["options"]]
    workspace.json("members", "distrust", *distrust["operands"], *options)
    assert sync_and_list_items(workspace) == {}
    assert len(workspace.json("task", "list")["tasks"]) == 1
