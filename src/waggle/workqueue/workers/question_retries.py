"""When a worker asks a judge or runs a check again after it has given no result."""

from __future__ import annotations

from collections import Counter

from waggle.agents.reviews.answer_jury import QuestionStalledError
from waggle.errors import WaggleError
from waggle.workqueue.scheduling.usage_limits import (
    QUICK_RETRIES_MS,
    VENDOR_BACKOFF_MS,
    VENDOR_BACKOFF_MS_MIN,
)


class QuestionRetries:
    """The questions that have stalled on one worker. Other workers may take them meanwhile."""

    def __init__(self, *, has_end_time: bool) -> None:
        self._has_end_time = has_end_time
        self._failures: Counter[str] = Counter()
        self._due_ms: dict[str, int] = {}
        self.abandoned: dict[str, WaggleError] = {}
        """The questions that this worker does not take again, with their last errors."""

    def record_failure(self, task: str, error: QuestionStalledError, now_ms: int) -> int | None:
        """Return when `task` is tried again after `error`, or None if this worker gives it up."""
        earlier = self._failures[task]
        self._failures[task] += 1
        # As with a paused agent, an outage of a model's service is expected to end.
        is_patient = self._has_end_time or error.outage_until_ms is not None
        if earlier >= len(QUICK_RETRIES_MS) and not is_patient:
            self.abandoned[task] = WaggleError(error.code, error.message, error.next_step)
            return None
        delays_ms = (*QUICK_RETRIES_MS, *VENDOR_BACKOFF_MS)
        self._due_ms[task] = now_ms + delays_ms[min(earlier, len(delays_ms) - 1)]
        if error.outage_until_ms:
            self._due_ms[task] = max(error.outage_until_ms, now_ms + VENDOR_BACKOFF_MS_MIN)
        return self._due_ms[task]

    def record_success(self, task: str) -> None:
        """Forget the failures of `task`."""
        self._failures.pop(task, None)
        self._due_ms.pop(task, None)

    def is_waiting(self, task: str, now_ms: int) -> bool:
        """Return whether it is too early to try `task` again."""
        return now_ms < self._due_ms.get(task, 0)
