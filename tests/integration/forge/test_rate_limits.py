"""A round under GitLab's rate limits keeps its progress and its lease."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest
from tests.conftest import World
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.gitlab import GitLabWorld
from tests.support.forge.world import OUTSIDER

from waggle.forge import lease, reconciler
from waggle.forge.pacer import Pacer
from waggle.forge.reconciler import RoundReport

ISSUES = 12
BATCH = 4


class KilledError(BaseException):
    pass


@pytest.fixture
def forge(world: World, monkeypatch: pytest.MonkeyPatch) -> Iterator[GitLabWorld]:
    monkeypatch.setattr(reconciler, "NEW_TASKS_PER_BATCH", BATCH)
    with GitLabWorld(world.directory, world.clock) as gitlab:
        for number in range(1, ISSUES + 1):
            gitlab.create_issue(f"Issue {number}")
        yield gitlab


@pytest.fixture
def devices(world: World, forge: GitLabWorld) -> list[Device]:
    return create_devices(world, forge, forge.clone_url, 2)


def sync(forge: GitLabWorld, device: Device, pause: Callable[[float], bool]) -> RoundReport:
    pacer = Pacer(pause)
    return device.reconcile(forge.open_driver(pacer=pacer), pacer=pacer)


def test_short_limits_are_waited_out_under_the_lease(
    world: World, forge: GitLabWorld, devices: list[Device], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.core.ledger.locks.CLOCK_SKEW_MS", 0)
    forge.throttle.limits = {120: 15}
    forge.add_blocker(1, ISSUES)
    other = lease.ForgeLease(devices[1].space, devices[1].space.resolve_remotes((), ".")[0])
    holders = []

    def pause(seconds: float) -> bool:
        world.clock.advance_ms(round(seconds * 1000))
        holders.append(other.acquire(0))
        return True

    report = sync(forge, devices[0], pause)
    forge.throttle.limits = {}
    assert (report.failed, report.planned, len(devices[0].read_links())) == ((), (), ISSUES)
    assert len(holders) > 1
    assert all(holders)
    assert 429 not in {exchange.status for exchange in forge.server.exchanges}
    # Its blocker was in a later batch.
    assert devices[0].get_task(1).body.depends == (devices[0].get_task(ISSUES).id,)
    assert len(forge.project.issues[1].notes) <= 1


def test_a_long_limit_keeps_the_tasks_and_drops_none(
    world: World, forge: GitLabWorld, devices: list[Device]
) -> None:
    world.clock.advance_ms(-world.clock.now % 3_600_000)
    forge.throttle.limits = {3600: 15}  # less than one batch needs
    counts = [0]
    for device in devices:  # the lease is free, and the other device has the tasks
        (failure,) = sync(forge, device, lambda _: pytest.fail("it waited")).failed
        assert failure.forge_failure == "rate_limited"
        world.clock.advance_ms(3_600_000)
        counts.append(len(device.read_links()))
    assert counts[0] < counts[1] < counts[2] < ISSUES
    forge.throttle.limits = {}
    assert {devices[1].get_task(number).state for number in devices[1].read_links()} == {"open"}


def test_a_round_that_is_killed_in_a_pause_has_published_its_batches(
    forge: GitLabWorld, devices: list[Device]
) -> None:
    def kill(_seconds: float) -> bool:
        raise KilledError

    forge.throttle.limits = {60: 30}
    with pytest.raises(KilledError):
        sync(forge, devices[0], kill)
    devices[1].sync()
    assert BATCH <= len(devices[1].read_links()) < ISSUES


def test_a_round_whose_lease_was_taken_in_a_pause_stops(
    world: World, forge: GitLabWorld, devices: list[Device]
) -> None:
    def oversleep(_seconds: float) -> bool:
        world.clock.advance_ms(3_600_000)
        forge.throttle.limits = {}
        devices[1].reconcile_cleanly()
        return True

    forge.throttle.limits = {60: 30}
    assert [failure.code for failure in sync(forge, devices[0], oversleep).failed] == ["busy"]
    assert not any(link.duplicate_of for link in devices[0].read_links().values())


def test_an_idle_round_costs_nothing_for_each_comment_or_refused_issue(
    world: World, forge: GitLabWorld, devices: list[Device]
) -> None:
    for number in range(1, ISSUES + 1):
        forge.comment_on_issue(number, "Me too", author=f"visitor-{number}")
    refused = forge.create_issue("Refused", author=OUTSIDER)
    forge.edit_issue(refused, body="Edited", actor=OUTSIDER)
    for _ in range(3):
        world.clock.advance_ms(15 * 60_000)
        forge.server.exchanges.clear()
        devices[0].reconcile_cleanly()
    assert len(forge.server.exchanges) <= 9
    forge.unlabel_issue(refused)
    forge.label_issue(refused)
    devices[0].reconcile_cleanly()
    assert refused in devices[0].read_links()
