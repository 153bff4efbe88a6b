"""With a wall clock that is far ahead, far behind or jumping, entries still stay in order."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import DRIFT_MS_MAX, is_in_future, timestamp_to_millis
from waggle.core.log.audit import verify_logs
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import list_visible_tasks

if TYPE_CHECKING:
    from tests.conftest import World

YEAR_MS = 365 * 86_400_000


def test_log_far_in_future_is_abandoned_for_new_replica(world: World, space: LocalSpace) -> None:
    old_replica = space.replica
    world.clock.advance_ms(YEAR_MS)
    world.add_task(space, "from next year")
    world.clock.advance_ms(-YEAR_MS)
    now = world.add_task(space, "from now")
    assert space.replica != old_replica
    # The post-dated entry is appended again, so that other devices need not wait for its time.
    assert (now.seq, timestamp_to_millis(now.at)) == (2, world.clock.now)
    assert space.objects.refs.get(f"refs/waggle/main/{old_replica}"), (
        "the old replica's entries are committed"
    )
    assert {task.body.title for task in list_visible_tasks(space.refresh_view())} == {
        "from next year",
        "from now",
    }
    assert verify_logs(space).sound
    world.clock.advance_ms(YEAR_MS)
    assert len(list_visible_tasks(space.refresh_view())) == 2, (
        "the entry is accepted now, without a duplicate"
    )


def test_replica_is_not_abandoned_while_gc_is_running(world: World, space: LocalSpace) -> None:
    old_replica = space.replica
    world.clock.advance_ms(YEAR_MS)
    world.add_task(space, "from next year")
    world.clock.advance_ms(-YEAR_MS)
    gc_pid_file = Path(space.objects.common_dir, "gc.pid")
    gc_pid_file.write_text(f"{os.getpid()} {socket.gethostname()}")
    with pytest.raises(WaggleError) as caught:
        world.add_task(space, "from now")
    assert caught.value.code == "busy"
    assert space.replica == old_replica
    gc_pid_file.unlink()
    world.add_task(space, "from now")
    assert space.replica != old_replica
    assert verify_logs(space).sound


def test_objects_lost_while_switching_replica_are_rewritten(
    world: World, space: LocalSpace
) -> None:
    """`git gc --prune=now` may have read the refs before the last segment had one."""
    world.clock.advance_ms(YEAR_MS)
    world.add_task(space, "from next year")
    world.clock.advance_ms(-YEAR_MS)

    def delete_loose_objects(phase: str) -> None:
        if phase == "sealed":
            for loose in Path(space.objects.common_dir, "objects").glob("??/*"):
                loose.unlink()

    space.runtime.on_crash_point = delete_loose_objects
    world.add_task(space, "from now")
    assert verify_logs(space).sound
    assert len(list_visible_tasks(space.refresh_view())) == 2


def test_future_log_is_abandoned_only_once(world: World, space: LocalSpace) -> None:
    world.clock.advance_ms(YEAR_MS)
    world.add_task(space)
    world.clock.advance_ms(-YEAR_MS)
    world.add_task(space)
    replica = space.replica
    for n in range(3):
        world.add_task(space, str(n))
    assert space.replica == replica


def test_clock_inherited_by_new_replica_may_also_be_in_future(
    world: World, space: LocalSpace
) -> None:
    """A copy continues from the original's clock, but not indefinitely if that was ahead."""
    world.clock.advance_ms(YEAR_MS)
    world.add_task(space)
    space.commit_journal()
    copy = world.open_space(world.copy_repository(space, "copy"))
    first = world.add_task(copy)
    assert first.at > 0
    world.clock.advance_ms(-YEAR_MS)
    replicas = set()
    for n in range(4):
        written = world.add_task(copy, str(n))
        replicas.add(copy.replica)
    assert len(replicas) == 1
    assert not is_in_future(written.at, world.clock.now)


def test_clock_set_back_within_drift_keeps_replica_and_order(
    world: World, space: LocalSpace
) -> None:
    old_replica = space.replica
    first = world.add_task(space)
    world.clock.advance_ms(-DRIFT_MS_MAX)
    second = world.add_task(space)
    assert second.at == first.at + 1
    assert space.replica == old_replica
    assert len(list_visible_tasks(space.refresh_view())) == 2


def test_clock_set_back_beyond_drift_switches_replica(world: World, space: LocalSpace) -> None:
    old_replica = space.replica
    world.add_task(space)
    world.clock.advance_ms(-DRIFT_MS_MAX - 1)
    world.add_task(space)
    assert space.replica != old_replica


def test_entries_from_clock_far_behind_are_accepted(world: World, space: LocalSpace) -> None:
    world.clock.now = 1000
    written = world.add_task(space)
    assert timestamp_to_millis(written.at) == 1000
    world.clock.now = world.START_MS
    world.add_task(space)
    assert len(list_visible_tasks(space.refresh_view())) == 2
    assert verify_logs(space).sound


def test_replicas_with_skewed_clocks_converge(world: World) -> None:
    spaces = [world.open_space(name) for name in ("one", "two", "three")]
    for n, space in enumerate(spaces):
        world.clock.now = world.START_MS + (n - 1) * DRIFT_MS_MAX
        world.add_task(space, str(n))
        space.commit_journal()
    world.clock.now = world.START_MS + DRIFT_MS_MAX
    for into in spaces:
        for source in spaces:
            if into is not source:
                world.fetch_logs(into, source)
    assert len({str(space.compute_digest()) for space in spaces}) == 1
