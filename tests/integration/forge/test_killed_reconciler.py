"""A reconciler that is killed anywhere, or runs twice at once, creates no duplicate."""

from __future__ import annotations

import copy
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
from tests.conftest import World, git, rebind_key_to_journal
from tests.support.forge import busy_round
from tests.support.forge.busy_round import (
    CI_ROUNDS,
    OUTCOME,
    WRITES,
    describe_outcome,
    observe_calls,
    prepare_busy_round,
)
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.gitea import GiteaWorld
from tests.support.forge.memory import ForgeState, MemoryForge
from tests.support.soak import IS_SOAK

from waggle.base.utils.polling import iter_poll_intervals
from waggle.core.ledger.effects import CLOCK_SKEW_MS
from waggle.forge.lease import LEASE_S, ForgeLease

pytestmark = pytest.mark.timeout(1800)  # each test runs dozens of rounds

EXPIRY_MS = LEASE_S * 1000 + CLOCK_SKEW_MS
RESTARTS = ("same device", "other device")
PROJECT_ROOT = Path(__file__).parents[3]


def prepare_devices(world: World, forge: MemoryForge | GiteaWorld) -> list[Device]:
    devices = create_devices(world, forge, forge.clone_url, 2, ci_rounds=CI_ROUNDS)
    prepare_busy_round(devices[0])
    return devices


def copy_directory(source: Path, destination: Path) -> None:
    # Opening a database's file in this process would release SQLite's locks on it.
    subprocess.run(["cp", "-a", source, destination], check=True)


@dataclass
class CrashImage:
    """What remains if the first device dies at one moment: all disks, and the forge."""

    moment: str
    directory: Path
    forge: ForgeState


def record_crash_images(
    world: World, forge: MemoryForge, device: Device, directory: Path
) -> list[CrashImage]:
    """Run one round, and copy the state before and after every call.

    A moment is skipped if nothing was written since the previous copy, because dying then leaves
    the same state.
    """
    images: list[CrashImage] = []
    calls: set[str] = set()

    def copy_state(moment: str, name: str) -> None:
        calls.add(name)
        is_local_write = name == "push other" or (
            moment == "after" and name in {"append", "push branch"}
        )
        if not images or is_local_write or forge.state != images[-1].forge:
            path = directory / str(len(images))
            copy_directory(world.directory, path)
            images.append(CrashImage(f"{moment} {name}", path, copy.deepcopy(forge.state)))

    with observe_calls(forge.open_driver(), copy_state) as driver:
        assert device.reconcile(driver).failed == ()
    assert calls >= WRITES
    assert describe_outcome(device) == OUTCOME
    return images


def restore_crash_image(
    world: World, forge: MemoryForge, devices: list[Device], image: CrashImage
) -> None:
    replicas = [device.space.replica for device in devices]
    world.close()
    shutil.rmtree(world.directory)
    shutil.move(image.directory, world.directory)
    forge.state = image.forge
    for device in devices:
        rebind_key_to_journal(device.space.store_dir)
        device.space = world.open_space(device.space.repository)
    assert [device.space.replica for device in devices] == replicas


def select_crash_images(images: list[CrashImage], restarted: str) -> list[CrashImage]:
    """Return one image of each kind of moment, dealt alternately to the two kinds of restart."""
    if IS_SOAK:
        return images
    last_of_each_kind = list({image.moment: image for image in images}.values())
    return last_of_each_kind[RESTARTS.index(restarted) :: len(RESTARTS)]


@pytest.mark.parametrize("restarted", RESTARTS)
def test_kill_between_any_two_calls(tmpfs_path: Path, restarted: str) -> None:
    world = World(tmpfs_path / "world")
    forge = MemoryForge(world.directory / "forge.git")
    devices = prepare_devices(world, forge)
    images = record_crash_images(world, forge, devices[0], tmpfs_path)
    for image in select_crash_images(images, restarted):
        restore_crash_image(world, forge, devices, image)
        context = f"killed at moment {image.directory.name}, {image.moment}"
        if restarted == "other device":
            world.clock.advance_ms(EXPIRY_MS)
            devices[1].reconcile_cleanly()
            assert describe_outcome(devices[1]) == OUTCOME, context
        # The killed device returns with the entries that it had not pushed.
        devices[0].reconcile_cleanly()
        assert describe_outcome(devices[0]) == OUTCOME, context
        if restarted == "same device":
            assert len(devices[0].open_round().take_snapshot().tasks) == len(
                devices[0].read_links()
            )
    world.close()


def test_device_that_gets_the_lease_second_plans_again(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = prepare_devices(world, MemoryForge(world.directory / "forge.git"))
    acquire = ForgeLease.acquire

    def let_other_device_go_first(lease: ForgeLease, wait_s: float) -> str:
        monkeypatch.setattr(ForgeLease, "acquire", acquire)
        assert second.reconcile_cleanly()
        return acquire(lease, wait_s)

    monkeypatch.setattr(ForgeLease, "acquire", let_other_device_go_first)
    assert first.reconcile_cleanly() == []
    assert describe_outcome(first) == OUTCOME


# --- real processes and a real Gitea -------------------------------------------------------------


def start_round(
    world: World, device: Device, when: str = "after", *writes: str
) -> subprocess.Popen[str]:
    location = device.forge.location
    arguments = [
        str(device.space.repository.work_tree), location.url, location.repository,
        str(world.clock.now), when, *writes,
    ]  # fmt: skip
    return subprocess.Popen(
        [sys.executable, "-m", busy_round.__name__, *arguments],
        cwd=PROJECT_ROOT,
        env={**os.environ, "GITEA_TOKEN": device.forge.get_token()},
        stdout=subprocess.PIPE,
        text=True,
    )


def check_final_outcome(world: World, devices: list[Device], outcome: Mapping[str, object]) -> None:
    """Check the outcome once Gitea has caught up with the pushed branches."""
    world.clock.advance_ms(EXPIRY_MS)
    for device in devices:
        wait_for_pull_heads(device)
        device.reconcile_cleanly()
        assert describe_outcome(device) == outcome


def wait_for_pull_heads(device: Device) -> None:
    rows = git(device.space.repository.git_dir, "ls-remote", "origin", "refs/heads/waggle/*")
    intervals = iter_poll_intervals()
    driver = device.forge.open_driver()
    while any(pull.head not in rows for pull in driver.list_pull_requests("waggle/")):
        time.sleep(next(intervals))


def test_sigkill_after_each_kind_of_write_to_gitea(world: World, gitea_world: GiteaWorld) -> None:
    """Each process dies as soon as one write has been applied, and the next one continues."""
    devices = prepare_devices(world, gitea_world)
    killed_after: set[str] = set()
    for turn in range(40):
        # Each device runs twice in a row, so that both kinds of restart occur.
        if turn % 2 == 0:
            world.clock.advance_ms(EXPIRY_MS)
        when = "after" if turn else "before"
        # A harmless write may be repeated after a restart, so only comments are fatal every time.
        writes = WRITES - killed_after | {"create_comment"}
        with start_round(world, devices[turn // 2 % 2], when, *writes) as process:
            write, _ = process.communicate()
        if process.returncode == 0:
            break
        assert process.returncode == -signal.SIGKILL
        if when == "after":
            killed_after.add(write)
        wait_for_pull_heads(devices[0])
    assert process.returncode == 0, killed_after
    assert killed_after == WRITES
    check_final_outcome(world, devices, OUTCOME)


def test_two_devices_at_the_same_moment(world: World, gitea_world: GiteaWorld) -> None:
    """One lease covers every kind of write, so a pull request, a comment and a task suffice."""
    devices = create_devices(world, gitea_world, gitea_world.clone_url, 2)
    ready, asking = gitea_world.create_issue("Ready"), gitea_world.create_issue("Asking")
    devices[0].reconcile_cleanly()
    devices[0].publish(ready, {"file": "first\n"})
    devices[0].ask(asking, "Which currency?")
    devices[0].sync()
    gitea_world.create_issue("New")
    with (
        start_round(world, devices[0]) as first,
        start_round(world, devices[1]) as second,
    ):
        assert (first.wait(), second.wait()) == (0, 0)
    outcome = {
        "Ready": ("done", True, 0, [("open", (), 0)]),
        "Asking": ("needs_input", True, 1, []),
        "New": ("ready", True, 0, []),
        "tasks": 3,
        "feedback": 0,
    }
    check_final_outcome(world, devices, outcome)
    assert len(devices[0].open_round().take_snapshot().tasks) == len(devices[0].read_links())
