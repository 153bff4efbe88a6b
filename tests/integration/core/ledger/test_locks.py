"""A lock has one holder at a time, and its fencing token identifies an outdated holder."""

from __future__ import annotations

import os
import shutil
from contextlib import nullcontext
from pathlib import Path

import pytest
from tests.conftest import FakeClock, rebind_key_to_journal
from tests.support.ledger.fixtures import Devices
from tests.support.ledger.ledger_hosts import Device, create_hub
from tests.support.ledger.lock_races import race_for_locks

from waggle.base.errors import WaggleError
from waggle.base.git import transport
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.process import Job
from waggle.core.ledger import git_backend
from waggle.core.ledger.effects import CLOCK_SKEW_MS
from waggle.core.ledger.locks import Lock

LEASE_S = 60


def test_each_race_has_one_winner(backend_devices: Devices) -> None:
    races = 200 if backend_devices.ledger_address else 5
    racers = [backend_devices.add().directory for _ in range(3)]
    assert race_for_locks(racers, [f"lock-{n}" for n in range(races)]) == [1] * races


def test_suspended_holder_loses_its_lease_and_has_the_lower_fence(
    backend_devices: Devices,
) -> None:
    clock = FakeClock()
    device_a, device_b = (backend_devices.add(clock=clock) for _ in range(2))
    first, second = (
        Lock(device.space, device.ledger, "staging", "x") for device in (device_a, device_b)
    )
    fence = first.acquire(LEASE_S)
    for ms in (0, LEASE_S * 1000, CLOCK_SKEW_MS - 1):
        clock.advance_ms(ms)
        with pytest.raises(WaggleError, match="holds the lock staging"):
            second.acquire(LEASE_S)
    clock.advance_ms(1)
    assert second.acquire(LEASE_S) > fence
    with pytest.raises(WaggleError, match="was lost to another holder"):
        first.renew(LEASE_S)
    first.release()  # must not release the other holder's lock
    second.renew(LEASE_S)
    second.release()
    clock.advance_ms(-10_000)
    assert first.acquire(LEASE_S) > fence + 1, "the fence grows even if the clock goes back"
    first.release()


def test_lock_lost_to_clock_skew_reports_the_skew(backend_devices: Devices) -> None:
    local_clock, fast_clock = FakeClock(), FakeClock()
    fast_clock.advance_ms(3_600_000)
    device_a, device_b = (
        backend_devices.add(clock=local_clock),
        backend_devices.add(clock=fast_clock),
    )
    first, second = (
        Lock(device.space, device.ledger, "staging", "x") for device in (device_a, device_b)
    )
    first.acquire(LEASE_S)
    second.acquire(LEASE_S)
    local_clock.advance_ms(1000)
    with pytest.raises(WaggleError, match="according to a clock 59 minutes ahead of this device's"):
        first.renew(LEASE_S)
    second.release()


def test_live_local_holder_keeps_the_lock_and_a_dead_one_does_not(devices: Devices) -> None:
    device = devices.add()
    first, second = (Lock(device.space, device.ledger, "staging", "x") for _ in range(2))
    fence = first.acquire(LEASE_S)
    with pytest.raises(WaggleError, match="holds the lock"):
        second.acquire(LEASE_S)
    assert first.lock_fd is not None
    os.close(first.lock_fd)  # as if its process were killed, so the lease stays in the ledger
    assert second.acquire(LEASE_S) > fence
    second.release()


@pytest.mark.parametrize("has_ended", [True, False])
def test_inherited_lock_outlasts_a_release_only_if_the_command_was_cut_short(
    devices: Devices, *, has_ended: bool
) -> None:
    device = devices.add()
    first, second = (Lock(device.space, device.ledger, "staging", "x") for _ in range(2))
    first.acquire(LEASE_S)
    assert first.lock_fd is not None
    with open(os.dup(first.lock_fd), "rb"):  # as a process that the command has started
        if not has_ended:
            first.leave_to_children()
        first.release()
        with nullcontext() if has_ended else pytest.raises(WaggleError, match="holds the lock"):
            second.acquire(LEASE_S)
    second.release()


def test_copied_disk_does_not_hold_the_locks_of_the_original(devices: Devices) -> None:
    device = devices.add()
    shutil.copytree(device.directory, devices.directory / "copy")
    rebind_key_to_journal(str(devices.directory / "copy" / ".git" / "waggle"))
    copy = Device(devices.directory / "copy")
    devices.all.append(copy)
    first, second = (Lock(device.space, device.ledger, "staging", "x") for device in (device, copy))
    first.acquire(LEASE_S)
    assert copy.space.replica == device.space.replica, "the copy has not synced yet"
    with pytest.raises(WaggleError, match="holds the lock"):
        second.acquire(LEASE_S)
    first.release()
    second.acquire(LEASE_S)
    second.release()


def test_lock_is_not_acquired_if_the_ledger_is_unreachable(devices: Devices) -> None:
    device = devices.add()
    lock = Lock(device.space, device.ledger, "staging", "x")
    hub = devices.directory / "hub.git"
    hub.rename(devices.directory / "away")
    with pytest.raises(WaggleError, match=r"did not respond.*; nothing was run") as refused:
        lock.acquire(LEASE_S)
    assert (refused.value.code, lock.lock_fd) == ("not_run", None)
    (devices.directory / "away").rename(hub)
    lock.acquire(LEASE_S)
    lock.release()


def test_missing_ledger_error_mentions_once_that_nothing_ran(devices: Devices) -> None:
    device = devices.add(init_ledger=False)
    with pytest.raises(WaggleError, match=r"there is no ledger at [^;]*; nothing was run\n"):
        Lock(device.space, device.ledger, "staging", "x").acquire(LEASE_S)


def test_release_does_not_wait_long_for_an_unresponsive_host(
    devices: Devices, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The fake clock charges every git command the whole time limit that it was given."""
    clock = FakeClock()
    device = devices.add(clock=clock)
    lock = Lock(device.space, device.ledger, "staging", "x")
    lock.acquire(LEASE_S)
    create_hub(Path(devices.url), pre_receive="sleep 600")
    monkeypatch.setattr(git_backend, "SHORT_TIMEOUT_S", 0.5)
    create_remote_job, timeouts_s = transport.create_remote_job, list[float]()

    def create_charged_job(git: Git, timeout_s: float) -> Job:
        timeouts_s.append(timeout_s)
        assert sum(timeouts_s) < git_backend.TIMEOUT_S / 2
        clock.advance_ms(int(timeout_s * 1000))
        return create_remote_job(git, timeout_s)

    monkeypatch.setattr(transport, "create_remote_job", create_charged_job)
    lock.release()
    assert set(timeouts_s) == {0.5}
    assert lock.lock_fd is None


def test_holder_survives_a_brief_ledger_outage(devices: Devices) -> None:
    clock = FakeClock()
    device = devices.add(clock=clock)
    lock = Lock(device.space, device.ledger, "staging", "x")
    lock.acquire(LEASE_S)
    hub, moved_hub = devices.directory / "hub.git", devices.directory / "away"
    hub.rename(moved_hub)
    clock.advance_ms(LEASE_S * 500)
    assert lock.renew(LEASE_S) < LEASE_S / 5, "the renewal is retried soon"
    clock.advance_ms(LEASE_S * 450)
    with pytest.raises(WaggleError, match="did not respond"):
        lock.renew(LEASE_S)
    moved_hub.rename(hub)
    assert lock.renew(LEASE_S) == LEASE_S / 2
    hub.rename(moved_hub)
    lock.release()
    assert lock.lock_fd is None, "the lease is left to expire"
