"""A snapshot is reused exactly until something that it depends on changes."""

from __future__ import annotations

import os

from tests.conftest import World
from tests.support.queue.project_life import ProjectLife

from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.core.state.claims import TaskClaim
from waggle.workqueue.integration.model import LEASE_S
from waggle.workqueue.scheduling import status_cache
from waggle.workqueue.workers.idle_refresh import STATUS_AGE_MS_MAX, QueueRefresher


def create_current_refresher(life: ProjectLife) -> QueueRefresher:
    life.take_snapshot()  # this may write objects and entries
    refresher = QueueRefresher(life.space, os.environ)
    refresher.refresh(life.take_snapshot)
    assert refresher.is_current("main")
    return refresher


def test_each_input_ends_the_reuse(world: World) -> None:
    life = ProjectLife(world)
    for _ in range(2):  # the second cannot be merged
        life.publish(life.add(), "shared")
    for change in (
        life.add,
        lambda: life.commit("main", "Outside"),
        lambda: life.git("branch", "-D", "waggle/next"),
        lambda: life.git("hash-object", "-w", "--stdin", data="fetched"),
        lambda: world.clock.advance_ms(-1),
    ):
        refresher = create_current_refresher(life)
        change()
        assert not refresher.is_current("main")


def test_reuse_ends_with_a_claim_or_a_round(world: World) -> None:
    life = ProjectLife(world)
    task = life.add(attempts=2)
    life.append(RunPlan(task=task, slot=1, name="ann", command="ann", on=()))
    life.append(RunEnd(task=task, slot=1, status="crashed"))
    round_end_ms = world.clock() + LEASE_S * 1000 + 1
    life.append(TaskClaim(task=life.add(), lease_s=500))
    for deadline_ms in (world.clock() + 500_000, round_end_ms):
        refresher = create_current_refresher(life)
        world.clock.now = deadline_ms - 1
        assert refresher.is_current("main")
        world.clock.now = deadline_ms
        assert not refresher.is_current("main")


def test_two_workers_share_a_status_but_not_a_snapshot(world: World) -> None:
    life = ProjectLife(world)
    first, second = create_current_refresher(life), create_current_refresher(life)
    world.clock.advance_ms(STATUS_AGE_MS_MAX)
    second.update_status_time()
    assert status_cache.list_statuses(life.space.store_dir)[0].at_ms == world.clock()
    assert first.is_current("main")
    life.add()
    second.refresh(life.take_snapshot)
    assert not first.is_current("main")
