"""Who can retire a device, and for how long."""

from __future__ import annotations

from tests.conftest import ANN, World

from waggle.core.log.space import Draft
from waggle.core.state.retirement import DeviceRetire, get_retired_replicas, retire_own_device


def test_a_device_that_was_not_invited_cannot_hide_itself(world: World) -> None:
    space = world.open_memory_space()
    retire_own_device(space, ANN)
    assert get_retired_replicas(space.refresh_view()) == frozenset()


def test_a_retirement_needs_the_operators_signature(world: World) -> None:
    space = world.open_memory_space()
    unsigned = DeviceRetire(replica=space.replica, last=9, made=0, operator="", signature="")
    space.append(Draft(body=unsigned), ANN)
    assert get_retired_replicas(space.refresh_view()) == frozenset()
