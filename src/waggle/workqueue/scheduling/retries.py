"""How often and how soon a task is tried again, and which of its candidates is rebased."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from waggle.base.utils.clock import timestamp_to_millis
from waggle.workqueue.integration.model import Attempt, QueuedCandidate

ATTEMPTS_MAX = 3
"""A task fails after this many failed attempts. Editing the task resets the count."""
CLOSED_PULLS_MAX = 3
"""A task also fails once people have closed this many of its pull requests."""
CONFLICTS_PER_FAILURE = 2
"""This many passing candidates that cannot be merged count as one failed attempt."""
KILLS_PER_FAILURE = 3
"""This many attempts that were killed at the same checkpoint count as one failed attempt."""
RETRY_DELAYS_MS = (60_000, 300_000, 1_800_000)
"""The delay before a retry after a task's first, second and each later failure."""


def count_kills_without_progress(attempts: Iterable[Attempt]) -> int:
    """Return the number of failures that repeated kills at the same checkpoint amount to."""
    killed = Counter(attempt.checkpoint for attempt in attempts if attempt.outcome == "running")
    return sum(count // KILLS_PER_FAILURE for count in killed.values())


def compute_retry_time_ms(failed: Sequence[Attempt], attempts: Sequence[Attempt]) -> int:
    """Return when a task may be retried after its `failed` attempts; 0 means immediately."""
    # A delay lets transient errors pass, but it does not help after a rejection.
    failure_times = [
        attempt.ended_ms
        for attempt in failed
        if not attempt.is_rejected and not _ended_during_other_attempt(attempt, attempts)
    ]
    if not failure_times:
        return 0
    return max(failure_times) + RETRY_DELAYS_MS[min(len(failure_times), len(RETRY_DELAYS_MS)) - 1]


def _ended_during_other_attempt(attempt: Attempt, others: Iterable[Attempt]) -> bool:
    """Return whether another attempt was still running when this one ended."""
    return any(
        timestamp_to_millis(other.at) < attempt.ended_ms < other.ended_ms for other in others
    )


def find_candidate_to_rebase(
    attempts: Iterable[Attempt], excluded: Iterable[QueuedCandidate], conflicts: int
) -> str | None:
    """Return the `excluded` candidate to rebase next: the winner, or else the latest one."""
    tried = {item.rebases for item in attempts if item.outcome in {"done", "spent"}}
    untried = [item for item in excluded if item.id not in tried]
    if not untried:
        return None
    best = max(untried, key=lambda item: (item.approved, item.chosen, item.at, item.id))
    # All candidates of a large race may conflict, and its winner still gets a rebase.
    if conflicts >= ATTEMPTS_MAX * CONFLICTS_PER_FAILURE and not best.chosen:
        return None
    return best.id
