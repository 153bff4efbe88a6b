"""When a worker returns to finished work that it could not judge, and when that stops it."""

from __future__ import annotations

from collections.abc import Container

from msgspec import Struct

from waggle.agents.runs.availability import BACKOFF_MS
from waggle.base.errors import WaggleError

UNJUDGED_TASKS_MAX = 2
"""The worker stops when the work of this many tasks cannot be judged within `SPAN_MS`."""
SPAN_MS = 24 * 3600 * 1000
"""Failures that are further apart do not show that all judging is broken."""


class _FailedJudgement(Struct, frozen=True):
    error: WaggleError
    at_ms: int
    count: int
    due_ms: int | None
    """When the worker takes the task again, or None if it leaves it to the next worker."""


class UnjudgedTasks:
    """The tasks whose finished work one worker could not judge. Other workers may take them."""

    def __init__(self, *, has_end_time: bool) -> None:
        """Start without any. Only a worker that would run on anyway tries a task again."""
        self._delays_ms = BACKOFF_MS if has_end_time else ()
        self._failures: dict[str, _FailedJudgement] = {}

    def record_failure(self, task: str, error: WaggleError, now_ms: int) -> int | None:
        """Return when `task` is tried again after `error`, or None if this worker gives it up."""
        earlier = self._failures[task].count if task in self._failures else 0
        due_ms = now_ms + self._delays_ms[earlier] if earlier < len(self._delays_ms) else None
        self._failures[task] = _FailedJudgement(error, now_ms, earlier + 1, due_ms)
        return due_ms

    def record_success(self, task: str) -> None:
        """Forget the failures of `task`."""
        self._failures.pop(task, None)

    def forget_all_but(self, unfinished: Container[str]) -> None:
        """Forget the tasks that another worker has finished, or a person has dropped."""
        self._failures = {task: item for task, item in self._failures.items() if task in unfinished}

    def list_held(self, now_ms: int) -> set[str]:
        """Return the tasks that the worker must not take now."""
        failures = self._failures.items()
        return {task for task, item in failures if item.due_ms is None or now_ms < item.due_ms}

    def list_fatal_errors(self, now_ms: int, *, is_exiting: bool) -> list[WaggleError]:
        """Return the errors that the worker cannot continue with, or must not exit without."""
        if is_exiting:
            return [item.error for item in self._failures.values()]
        recent = [item.error for item in self._failures.values() if now_ms - item.at_ms < SPAN_MS]
        return recent if len(recent) >= UNJUDGED_TASKS_MAX else []
