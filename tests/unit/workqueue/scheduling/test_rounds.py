"""When the independent attempts at a task are enough to decide it."""

import pytest

from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.model import (
    LEASE_S,
    Attempt,
    ClaimHolder,
    QueuedCandidate,
    QueuedTask,
    QueueState,
)
from waggle.workqueue.scheduling.scheduler import compute_task_states

LATE_MS = LEASE_S * 1000 + 2


def schedule(outcomes, now_ms):
    """Return the state of a task with three attempts. Each of `outcomes` is on its own device."""
    attempts, candidates, claims = [], {}, {}
    for device, outcome in zip("abcd", outcomes.split(), strict=False):
        attempts.append(
            Attempt(
                task="t", replica=device, slot=1, agent="x", vendor="x", at=1, ended_ms=1,
                outcome="spent" if outcome in {"passed", "failed"} else "running",
                candidate=device if outcome == "passed" else None,
            )
        )  # fmt: skip
        if outcome == "passed":
            candidates[device] = QueuedCandidate(
                id=device,
                task="t",
                at=1,
                base="",
                commit="",
                author=f"{device}/x",
                awaits_choice=True,
            )
        if outcome == "live":
            claims[device] = f"{device}/worker-1"
    state = QueueState(
        tasks={"t": QueuedTask(id="t", at=0, title="", attempts=3)},
        candidates=candidates,
        attempts=tuple(attempts),
        holders={"t": ClaimHolder("a/worker-1", now_ms + 1, worker_claims=claims)}
        if claims
        else {},
    )
    return compute_task_states(state, Branch(onto="", commits=()), now_ms)["t"]


@pytest.mark.parametrize(
    ("outcomes", "now_ms", "has_place", "is_due"),
    [
        ("", LATE_MS, True, False),
        ("passed live", 2, True, False),
        ("passed live live", 2, False, False),
        ("passed killed killed", 2, True, False),
        ("passed failed failed", 2, False, True),
        ("passed passed passed live", 2, False, False),
        ("passed", LATE_MS - 1, True, False),
        ("passed killed", LATE_MS, True, True),
        ("passed live", LATE_MS, True, False),
    ],
)
def test_ended_attempts_and_live_claims_fill_the_places(outcomes, now_ms, has_place, is_due):
    current = schedule(outcomes, now_ms).round
    assert (current.has_free_place, current.is_decision_due) == (has_place, is_due)


def test_ordinary_retries_follow_if_all_attempts_failed():
    assert schedule("failed", 2).round
    assert schedule("failed", LATE_MS).is_retry
    assert schedule("failed failed failed", 2).state == "failed"
