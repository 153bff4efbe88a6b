"""Nothing starts while entries of a trusted device are missing, and strangers stop nothing."""

from __future__ import annotations

import shlex
from collections.abc import Callable

import pytest
from tests.conftest import Forger, World
from tests.support.logstore.trust_decisions import (
    append_decision,
    deliver_log,
    make_two_histories,
    open_with_settings,
)

from waggle.base.utils.clock import DRIFT_MS_MAX, make_timestamp
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.trust import Admit, Distrust, Trust
from waggle.core.state.replicas import list_replicas
from waggle.core.state.start_gate import find_start_block
from waggle.core.state.tasks import TaskAdd


def deliver_future_entry(space: LocalSpace, forger: Forger) -> None:
    ahead = make_timestamp(World.START_MS + 2 * DRIFT_MS_MAX)
    deliver_log(space, forger, forger.make_line(TaskAdd(title="later"), at=ahead))


def deliver_fork(space: LocalSpace, forger: Forger) -> None:
    for segment, _ in make_two_histories(forger):
        forger.set_ref(segment)
        space.discover_logs()


@pytest.mark.parametrize("deliver", [deliver_future_entry, deliver_fork])
def test_held_entries_block_while_their_device_is_trusted(
    world: World, deliver: Callable[[LocalSpace, Forger], None]
) -> None:
    space = open_with_settings(world)
    forger = world.create_forger(space)
    deliver(space, forger)
    assert find_start_block(space) is None
    append_decision(space, Distrust, forger.replica, last=0)
    assert find_start_block(space) is None
    append_decision(space, Trust, forger.replica, made_ms=2)
    block = find_start_block(space)
    assert block is not None
    assert not block.is_pause

    advised_entry = shlex.split(block.reason.split("`")[-2])[4]
    (entry,) = (item.last for item in list_replicas(space) if item.last.startswith(advised_entry))
    append_decision(space, Admit, forger.replica, entry=entry)
    assert find_start_block(space) is None


def test_future_entries_block_only_until_their_time(world: World) -> None:
    space = open_with_settings(world)
    forger = world.create_forger(space)
    append_decision(space, Trust, forger.replica)
    deliver_future_entry(space, forger)
    assert find_start_block(space) is not None
    world.clock.advance_ms(DRIFT_MS_MAX)
    assert find_start_block(space) is None
