"""The order in which the merge queue tries candidates. Pure; branch.py explains the rules."""

from __future__ import annotations

import bisect
import heapq
import math
from collections.abc import Container, Iterator

from waggle.base.utils.clock import timestamp_to_millis
from waggle.workqueue.integration.model import QueuedCandidate, QueueState

_Position = tuple[float, bool, int, str]


class MergeOrder:
    """Yields the next candidate to merge, until no task has one that is ready.

    Before asking for the next one, the caller adds the candidate's task to `merged_tasks`, adds the
    candidate itself to `set_aside`, or calls `skip_task`.
    """

    def __init__(
        self,
        queue_state: QueueState,
        merged_tasks: Container[str],
        set_aside: Container[str],
        *,
        include_review: bool,
    ) -> None:
        self._queue_state = queue_state
        self._merged_tasks = merged_tasks
        self._set_aside = set_aside
        self._choices = rank_eligible_candidates(queue_state, include_review=include_review)
        self._accepted_times = sorted(
            queued.at for queued in queue_state.candidates.values() if not queued.needs_approval
        )
        self._ready: list[_Position] = []
        self._waiting_for: dict[str, list[str]] = {}

    def has_candidates(self, task: str) -> bool:
        """Return whether any candidate could represent `task`."""
        return task in self._choices

    def has_usable_candidate(self, task: str) -> bool:
        """Return whether any candidate of `task` has not been set aside."""
        return any(item.id not in self._set_aside for item in self._choices.get(task, ()))

    def skip_task(self, task: str) -> None:
        """Queue no further candidate of `task`."""
        self._choices[task] = []

    def __iter__(self) -> Iterator[QueuedCandidate]:
        for task in self._choices:
            self.enqueue_task(task)
        while self._ready:
            candidate = self._queue_state.candidates[heapq.heappop(self._ready)[-1]]
            if candidate.task in self._merged_tasks or candidate.id in self._set_aside:
                continue
            yield candidate
            if candidate.task not in self._merged_tasks:
                self.enqueue_task(candidate.task)
                continue
            for task in self._waiting_for.pop(candidate.task, ()):
                self.enqueue_task(task)

    def enqueue_task(self, task: str) -> None:
        """Queue the best candidate of `task` that is not set aside and waits for no other task."""
        if task in self._merged_tasks:
            return
        for candidate in self._choices.get(task, ()):
            if candidate.id in self._set_aside:
                continue
            needed = list_prerequisites(self._queue_state, candidate)
            missing = next((other for other in needed if other not in self._merged_tasks), None)
            if missing is None:
                heapq.heappush(self._ready, self._find_position(candidate))
                return
            self._waiting_for.setdefault(missing, []).append(task)

    def _find_position(self, candidate: QueuedCandidate) -> _Position:
        if not candidate.needs_approval:
            return candidate.at, False, candidate.at, candidate.id
        if not candidate.approved:
            return math.inf, True, candidate.at, candidate.id
        times = self._accepted_times
        accepted_before = bisect.bisect_right(times, candidate.approved_at, key=timestamp_to_millis)
        after = times[accepted_before - 1] if accepted_before else 0
        return after, True, candidate.at, candidate.id


def list_prerequisites(queue_state: QueueState, candidate: QueuedCandidate) -> list[str]:
    """Return the tasks that must be merged before `candidate`."""
    held_for = () if candidate.approved else candidate.held_for
    alive = (
        task
        for task in held_for
        if task in queue_state.tasks and not queue_state.tasks[task].dropped
    )
    return [*queue_state.tasks[candidate.task].depends, *alive]


def rank_eligible_candidates(
    queue_state: QueueState, *, include_review: bool
) -> dict[str, list[QueuedCandidate]]:
    """Return the candidates that could represent each task, the best first."""
    choices: dict[str, list[QueuedCandidate]] = {}
    for queued in queue_state.candidates.values():
        task = queue_state.tasks.get(queued.task)
        is_eligible = queued.is_eligible_for_branch or (include_review and queued.awaits_review)
        if task is not None and not (task.dropped or task.is_withheld) and is_eligible:
            choices.setdefault(queued.task, []).append(queued)
    for candidates in choices.values():
        candidates.sort(key=_compute_candidate_sort_key)
    return choices


def _compute_candidate_sort_key(queued: QueuedCandidate) -> tuple[bool, bool, bool, bool, int, str]:
    # A candidate whose blame or clash has ended must not displace the one that was rebased from it.
    return (
        queued.was_blamed or queued.merge_objection is not None,
        not queued.approved,
        not queued.is_eligible_for_branch,
        not queued.chosen,
        queued.at,
        queued.id,
    )
