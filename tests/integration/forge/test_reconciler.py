"""A round takes the lease only when it must, and reports what it could not do."""

from __future__ import annotations

import os

import pytest
from tests.conftest import World, git
from tests.support.forge.busy_round import observe_calls
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.memory import MemoryDriver, MemoryForge, make_error
from tests.support.forge.world import BOT, OUTSIDER

from waggle.core.ledger.effects import CLOCK_SKEW_MS
from waggle.forge.lease import LEASE_S, ForgeLease
from waggle.forge.model import Comment, Issue, PullRequest
from waggle.forge.reconciler import ReportedAction

EXPIRY_MS = LEASE_S * 1000 + CLOCK_SKEW_MS


@pytest.fixture
def forge(world: World) -> MemoryForge:
    return MemoryForge(world.directory / "forge.git")


@pytest.fixture
def devices(world: World, forge: MemoryForge) -> list[Device]:
    return create_devices(world, forge, forge.clone_url, 2)


def open_lease(device: Device) -> ForgeLease:
    return ForgeLease(device.space, device.space.resolve_remotes((), os.getcwd())[0])


def create_edited_issue(forge: MemoryForge) -> int:
    """Create an issue that gets one comment."""
    number = forge.create_issue("x", author=OUTSIDER)
    forge.edit_issue(number, body="edited", actor=OUTSIDER)
    return number


def describe_state(forge: MemoryForge, device: Device) -> object:
    refs = git(forge.clone_url, "for-each-ref")
    return repr(forge.state), refs, device.space.journal.get_head(device.space.name)


def test_dry_and_idle_rounds_write_nothing(forge: MemoryForge, devices: list[Device]) -> None:
    device = devices[0]
    forge.create_issue("Add a total")
    create_edited_issue(forge)
    before = describe_state(forge, device)
    planned = device.reconcile(dry_run=True).planned
    assert planned == (
        ReportedAction(subject="issue #1", action="add the task “Add a total”"),
        ReportedAction(
            subject="issue #2",
            action="comment that its text was edited after it was labelled",
        ),
    )
    assert describe_state(forge, device) == before
    assert device.reconcile().done == planned
    before = describe_state(forge, device)
    assert device.reconcile_cleanly() == devices[1].reconcile_cleanly() == []
    assert describe_state(forge, device) == before


def test_lease_holds_others_off_until_it_expires(
    world: World, forge: MemoryForge, devices: list[Device]
) -> None:
    forge.create_issue("x")
    lease = open_lease(devices[0])
    assert lease.acquire(0) == ""
    for device in devices:
        report = device.reconcile()
        assert (report.done, len(report.planned), report.failed) == ((), 1, ())
        assert report.busy
    world.clock.advance_ms(EXPIRY_MS)
    assert devices[1].reconcile_cleanly() == ["issue #1: add the task “x”"]
    lease.release()


def test_deleted_lease_is_restored(
    forge: MemoryForge, devices: list[Device], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.base.git.transport.HOST_LAG_S", 0)
    for device in (*devices, devices[0]):
        forge.create_issue("x")
        assert len(device.reconcile_cleanly()) == 1
        git(forge.clone_url, "update-ref", "-d", "refs/waggle-ledger-forge/main")


def test_device_that_slept_through_its_lease_stops(
    world: World, forge: MemoryForge, devices: list[Device]
) -> None:
    numbers = [create_edited_issue(forge), create_edited_issue(forge)]

    class SleepingDriver(MemoryDriver):
        def create_comment(self, item: Issue | PullRequest, body: str) -> Comment:
            comment = super().create_comment(item, body)
            world.clock.advance_ms(EXPIRY_MS)
            devices[1].reconcile_cleanly()
            return comment

    report = devices[0].reconcile(SleepingDriver(forge, "valid", forge.location.repository))
    assert [failure.code for failure in report.failed] == ["busy"]
    assert [len(forge.state.comments[number]) for number in numbers] == [1, 1]


@pytest.mark.parametrize("when", [("after", "list_comments"), ("before", "create_comment")])
def test_device_that_stalls_before_its_comment_leaves_one_copy(
    world: World, forge: MemoryForge, devices: list[Device], when: tuple[str, str]
) -> None:
    number = create_edited_issue(forge)
    calls: list[str] = []

    def stall(moment: str, name: str) -> None:
        calls.append(name)
        # Only the action, not the plan, reads the issue again before it lists the comments.
        if (moment, name) == when and "get_issue" in calls and not forge.state.comments:
            world.clock.advance_ms(EXPIRY_MS)
            assert devices[1].reconcile_cleanly()

    with observe_calls(forge.open_driver(), stall) as driver:
        devices[0].reconcile(driver)
    assert len(forge.state.comments[number]) == 1
    assert ("create_comment" in calls) == ("create_comment" in when)


@pytest.mark.parametrize("login", ["app[bot]", "former-member"])
def test_comment_of_another_devices_account_is_not_repeated(
    forge: MemoryForge, devices: list[Device], login: str
) -> None:
    number = create_edited_issue(forge)
    assert devices[0].reconcile(MemoryDriver(forge, "valid", forge.location.repository, login)).done
    assert devices[1].reconcile_cleanly() == []
    assert [comment.author for comment in forge.state.comments[number]] == [login]


def test_account_of_an_untrusted_device_silences_nothing(world: World, forge: MemoryForge) -> None:
    (stranger,) = create_devices(world, forge, forge.clone_url, prefix="stranger")
    (device,) = create_devices(world, forge, forge.clone_url)
    number = create_edited_issue(forge)
    stranger.reconcile(MemoryDriver(forge, "valid", forge.location.repository, "echo[bot]"))
    device.reconcile_cleanly()
    assert [comment.author for comment in forge.state.comments[number]] == ["echo[bot]", BOT]


def test_comment_with_unknown_outcome_is_not_repeated(
    forge: MemoryForge, devices: list[Device]
) -> None:
    number = create_edited_issue(forge)
    forge.create_issue("y")

    class LossyDriver(MemoryDriver):
        def create_comment(self, item: Issue | PullRequest, body: str) -> Comment:
            super().create_comment(item, body)
            raise make_error("unknown_outcome")

    report = devices[0].reconcile(LossyDriver(forge, "valid", forge.location.repository))
    assert [(failure.subject, failure.code) for failure in report.failed] == [
        ("issue #1", "in_doubt")
    ]
    assert [step.subject for step in report.done] == ["issue #2"]
    assert devices[0].reconcile_cleanly() == []
    assert len(forge.state.comments[number]) == 1


def test_nothing_is_applied_without_the_forge_or_the_remote(
    world: World, forge: MemoryForge, devices: list[Device]
) -> None:
    forge.create_issue("x")
    assert len(devices[0].reconcile(forge.open_driver("wrong")).failed) == 1
    forge.repository.path.rename(world.directory / "gone")
    report = devices[0].reconcile()
    assert "could not sync its log with the remote origin" in report.failed[0].message
    assert devices[0].read_links() == {}


def test_untrusted_devices_task_is_not_duplicated(world: World, forge: MemoryForge) -> None:
    (first,) = create_devices(world, forge, forge.clone_url)
    (second,) = create_devices(world, forge, forge.clone_url, prefix="stranger")
    forge.create_issue("x")
    first.reconcile_cleanly()
    (failure,) = second.reconcile().failed
    assert f"`waggle members trust {first.space.replica[:8]} --reason TEXT`" in failure.next_step
    second.trust(first.space.replica)
    assert second.reconcile_cleanly() == []
    assert second.get_task(1).id == first.get_task(1).id
