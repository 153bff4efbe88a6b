"""What a worker says about the agents for which it waits."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

from tests.conftest import START_MS

from waggle.core.log.space import LocalSpace
from waggle.workqueue.integration.model import Attempt, QueueState
from waggle.workqueue.workers.start_conditions import StartConditions
from waggle.workqueue.workers.worker_setup import WorkerOptions

TASK = "3fa2b1c0" * 8


def explain_wait(space: LocalSpace, **fields: object) -> str:
    """Return why a worker waits after two attempts of its only agent that have `fields`."""
    common = {"task": TASK, "replica": space.replica, "at": 0, "ended_ms": START_MS, **fields}
    attempts = [
        Attempt(slot=slot, agent="claude", vendor="anthropic", command="claude", **common)  # type: ignore[arg-type]
        for slot in (1, 2)
    ]
    queue = cast("QueueState", SimpleNamespace(attempts=attempts, outages=()))
    options = WorkerOptions(agents=("claude",))
    conditions = StartConditions(space, options, lambda: START_MS, "", allows_forge_tasks=False)
    return conditions.explain_usage_limit(queue, options.agents)


def test_early_exits_are_not_called_a_usage_limit(space: LocalSpace) -> None:
    text = explain_wait(space, outcome="spent", ended_early=True)

    assert "exited within a minute" in text
    assert "limit" not in text
    assert "`waggle transcript 3fa2b1c0`. To try it sooner" in text


def test_a_reported_limit_is_quoted_whole(space: LocalSpace) -> None:
    note = f"it reported a usage limit: {'word ' * 60}until Monday"

    text = explain_wait(space, outcome="paused", at_limit=True, note=note)

    assert f"{note}. To try it sooner" in text
