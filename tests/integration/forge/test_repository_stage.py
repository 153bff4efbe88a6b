"""Tasks and pull requests follow their repository, not its name."""

from __future__ import annotations

import pytest
from tests.conftest import World, git
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.memory import MemoryForge
from tests.support.forge.pull_scenarios import (
    get_only_pull,
    list_comments,
    offer_one_change,
    pass_branch_tests,
    settle,
)

from waggle.core.log.remote_choice import choose_remotes
from waggle.core.state.task_entries import TaskAdd
from waggle.interfaces.commands.states.forge_links import list_active_linked_tasks


@pytest.fixture
def forge(world: World) -> MemoryForge:
    return MemoryForge(world.directory / "forge.git")


@pytest.fixture(autouse=True)
def skip_host_lag(monkeypatch: pytest.MonkeyPatch) -> None:
    """Do not wait for the lease's ledger to appear on a remote that never had it."""
    monkeypatch.setattr("waggle.base.git.transport.HOST_LAG_POLLS", 1)


def list_titles(device: Device) -> list[str]:
    tasks = device.open_round().take_snapshot().queue.tasks.values()
    return sorted(task.title for task in tasks if not task.dropped)


def switch_forge(device: Device, forge: MemoryForge) -> None:
    """Point the settings and the git remote at `forge`, which gets a copy of the log."""
    assert isinstance(device.forge, MemoryForge)
    refs = ("main", "refs/waggle/*:refs/waggle/*")
    git(device.forge.clone_url, "push", "-qf", forge.clone_url, *refs)
    git(device.space.repository.git_dir, "remote", "set-url", "origin", forge.clone_url)
    choose_remotes(device.space, ["origin"], ".")
    device.forge = forge


@pytest.mark.parametrize("has_ids", [True, False], ids=["current log", "log with names only"])
def test_rename_keeps_tasks_and_pull_requests(
    world: World, forge: MemoryForge, *, has_ids: bool
) -> None:
    (device,) = create_devices(world, forge, forge.clone_url)
    forge.repository_id = "1@1" * has_ids
    issue = forge.create_issue("Add a greeting")
    device.reconcile()
    device.publish(issue, {"greeting.txt": "hi\n"})
    device.reconcile()
    task, pull = device.get_task(issue).id, get_only_pull(forge)
    forge.repository_id = "1@1"
    for name in ("owner/renamed", "organization/transferred"):
        forge.rename(name)
        settle(device)
        assert (list_titles(device), get_only_pull(forge)) == (["Add a greeting"], pull)
        forge.former_names.clear()  # someone else takes the name
    forge.merge_pull_request(pull.number)
    settle(device)
    assert (device.get_task(issue).id, device.get_scheduled(issue).state) == (task, "done")


@pytest.mark.parametrize("name", ["owner/project", "owner/other"])
def test_other_repository_with_the_same_numbers_is_kept_apart(
    world: World, forge: MemoryForge, name: str
) -> None:
    (device,) = create_devices(world, forge, forge.clone_url)
    issue, old_pull = offer_one_change(device)
    old_task = device.get_task(issue).id
    other = MemoryForge(world.directory / "other.git")
    other.repository_id = "1@2"
    other.rename(name)
    other.former_names.clear()
    assert other.create_issue("Something else") == issue
    switch_forge(device, other)
    settle(device)
    assert list_titles(device) == ["Something else"]
    assert [item.pull_request for item in list_active_linked_tasks(device.space)] == [None]
    device.publish(issue, {"else.txt": "else\n"})
    settle(device)
    pull = get_only_pull(other)
    assert (pull.number, pull.title) == (old_pull.number, "Something else")
    assert list_comments(other, pull.number) == []

    switch_forge(device, forge)
    settle(device)
    assert (list_titles(device), device.get_task(issue).id) == (["Add a greeting"], old_task)
    assert get_only_pull(forge) == old_pull


def test_batch_of_local_tasks_is_not_looked_up_in_another_repository(
    world: World, forge: MemoryForge
) -> None:
    (device,) = create_devices(world, forge, forge.clone_url, mode="batch")
    device.publish(device.append(TaskAdd(title="Local")), {"a": "a\n"})
    pass_branch_tests(device)
    settle(device)
    other = MemoryForge(world.directory / "other.git")
    other.repository_id = "2@1"
    unrelated = other.open_fork_pull_request("feature")
    assert unrelated == get_only_pull(forge).number
    other.close_pull_request(unrelated)
    switch_forge(device, other)
    settle(device)
    assert (get_only_pull(other).title, list_comments(other, unrelated)) == ("Local", [])
