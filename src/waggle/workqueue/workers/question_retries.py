"""When a worker asks a judge or runs a check again after it has given no result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from waggle.agents.reviews.answer_jury import QuestionStalledError
from waggle.agents.runs import availability
from waggle.base.errors import WaggleError


class QuestionRetries:
    """The questions that have stalled on one worker. Other workers may take them meanwhile."""

    def __init__(self, *, has_end_time: bool) -> None:
        self._has_end_time = has_end_time
        self._delays_ms = availability.list_retry_delays_ms(can_wait=True)
        self._failures: Counter[str] = Counter()
        self._outages: Counter[str] = Counter()
        self._due_ms: dict[str, int] = {}
        self._judge_due_ms: dict[str, int] = {}
        self.abandoned: dict[str, WaggleError] = {}
        """The questions that this worker does not take again, with their last errors."""

    def record_failure(self, task: str, error: QuestionStalledError, now_ms: int) -> int | None:
        """Return when `task` is tried again after `error`, or None if this worker gives it up."""
        if error.outage_until_ms is not None:
            return self._record_outage(task, error, now_ms)
        earlier = self._failures[task]
        self._failures[task] += 1
        if self.has_kept_failing(task) and not self._has_end_time:
            self.abandoned[task] = WaggleError(error.code, error.message, error.next_step)
            return None
        self._due_ms[task] = now_ms + availability.get_delay_ms(self._delays_ms, earlier)
        return self._due_ms[task]

    def _record_outage(self, task: str, error: QuestionStalledError, now_ms: int) -> int:
        """Pause the judges of `error`. As with an author, that is expected to end and is no try."""
        due_ms = now_ms + availability.get_delay_ms(self._delays_ms, self._outages[task])
        self._outages[task] += 1
        if error.outage_until_ms:
            due_ms = availability.find_pause_end_ms(now_ms, error.outage_until_ms)
        self._due_ms[task] = due_ms
        for judge in error.paused_judges:
            self._judge_due_ms[judge] = max(due_ms, self._judge_due_ms.get(judge, 0))
        return due_ms

    def record_success(self, task: str) -> None:
        """Forget the failures of `task`."""
        self._failures.pop(task, None)
        self._outages.pop(task, None)
        self._due_ms.pop(task, None)

    def is_waiting(self, task: str, now_ms: int) -> bool:
        """Return whether it is too early to try `task` again."""
        return now_ms < self._due_ms.get(task, 0)

    def has_kept_failing(self, task: str) -> bool:
        """Return whether the quick retries of `task` are used up, although slow ones may follow."""
        return self._failures[task] > len(availability.QUICK_RETRIES_MS)

    def is_any_judge_paused(self, judges: Iterable[str], now_ms: int) -> bool:
        """Return whether one of `judges` has reported a limit that still lasts, on any question."""
        return any(now_ms < self._judge_due_ms.get(judge, 0) for judge in judges)
