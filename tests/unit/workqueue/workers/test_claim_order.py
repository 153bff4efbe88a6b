"""Whether a claim still entitles a worker to start once it has been synced."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.claims import TaskClaim
from waggle.workqueue.integration.model import LEASE_S, Attempt, ClaimHolder, QueueState
from waggle.workqueue.scheduling.scheduler import ScheduledTask
from waggle.workqueue.workers.claim_order import ClaimOrder


@pytest.mark.parametrize(
    ("progress", "expected"),
    [({}, True), ({"is_delivering": True}, False), ({"outcome": "spent"}, False)],
)
def test_joining_claim_is_lost_if_the_first_agent_has_finished(world, space, progress, expected):
    task = world.add_task(space).id
    _, joining_claim = (
        space.append(Draft(body=TaskClaim(task=task, lease_s=LEASE_S)), Agent(name=name)).id
        for name in ("worker-1", "worker-2")
    )
    first = Attempt(
        task=task, replica=space.replica, slot=1, agent="x", vendor="x", at=1, **progress
    )
    holder = ClaimHolder(f"{space.replica}/worker-1", until_ms=2**53)
    snapshot = SimpleNamespace(
        queue=QueueState(tasks={}, candidates={}, attempts=(first,), holders={task: holder}),
        tasks={task: ScheduledTask(task=task, state="running")},
    )
    order = ClaimOrder(space, f"{space.replica}/worker-2", space.runtime.now_ms)

    assert order.has_won_claim(snapshot, task, joining_claim, position=1) == expected
