"""A forge in memory, and a device that publishes candidates for its issues."""

from __future__ import annotations

import pytest
from tests.conftest import World
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.memory import MemoryForge


@pytest.fixture
def forge(world: World) -> MemoryForge:
    return MemoryForge(world.directory / "forge.git")


@pytest.fixture
def device(world: World, forge: MemoryForge) -> Device:
    return create_devices(world, forge, forge.clone_url)[0]


def publish_for_new_issues(device: Device, *changes: dict[str, str]) -> list[int]:
    issues = [device.forge.create_issue(f"Change {index}") for index in range(len(changes))]
    device.reconcile_cleanly()
    for issue, files in zip(issues, changes, strict=True):
        device.publish(issue, files)
    return issues
