"""The order in which the merge queue tries candidates. Pure; branch.py explains the rules."""

from __future__ import annotations

import bisect
import heapq
import math
from collections.abc import Container, Iterator

from waggle.base.clock import millis
from waggle.work.model import TaskResult, Work

_Position = tuple[float, bool, int, str]


class MergeOrder:
    """Yields the next candidate to merge, until no task has one that is ready.

    Before asking for the next one, the caller adds the candidate's task to `merged_tasks` or the
    candidate itself to `set_aside`.
    """

    def __init__(
        self,
        work: Work,
        merged_tasks: Container[str],
        set_aside: Container[str],
        *,
        include_review: bool,
    ) -> None:
        self._work = work
        self._merged_tasks = merged_tasks
        self._set_aside = set_aside
        self._choices = _rank_candidates(work, include_review=include_review)
        self._accepted_times = sorted(
            result.at for result in work.results.values() if not result.needs_approval
        )
        self._ready: list[_Position] = []
        self._waiting_for: dict[str, list[str]] = {}

    def has_candidates(self, task: str) -> bool:
        """Return whether any candidate could represent `task`."""
        return task in self._choices

    def __iter__(self) -> Iterator[TaskResult]:
        for task in self._choices:
            self.offer(task)
        while self._ready:
            candidate = self._work.results[heapq.heappop(self._ready)[-1]]
            if candidate.task in self._merged_tasks or candidate.id in self._set_aside:
                continue
            yield candidate
            if candidate.task not in self._merged_tasks:
                self.offer(candidate.task)
                continue
            for task in self._waiting_for.pop(candidate.task, ()):
                self.offer(task)

    def offer(self, task: str) -> None:
        """Queue the best candidate of `task` that is not set aside and waits for no other task."""
        if task in self._merged_tasks:
            return
        for candidate in self._choices.get(task, ()):
            if candidate.id in self._set_aside:
                continue
            needed = list_prerequisites(self._work, candidate)
            missing = next((other for other in needed if other not in self._merged_tasks), None)
            if missing is None:
                heapq.heappush(self._ready, self._find_position(candidate))
                return
            self._waiting_for.setdefault(missing, []).append(task)

    def _find_position(self, candidate: TaskResult) -> _Position:
        if not candidate.needs_approval:
            return candidate.at, False, candidate.at, candidate.id
        if not candidate.approved:
            return math.inf, True, candidate.at, candidate.id
        times = self._accepted_times
        accepted_before = bisect.bisect_right(times, candidate.approved_at, key=millis)
        after = times[accepted_before - 1] if accepted_before else 0
        return after, True, candidate.at, candidate.id


def list_prerequisites(work: Work, candidate: TaskResult) -> list[str]:
    """Return the tasks that must be merged before `candidate`."""
    held_for = () if candidate.approved else candidate.held_for
    alive = (task for task in held_for if task in work.tasks and not work.tasks[task].dropped)
    return [*work.tasks[candidate.task].depends, *alive]


def _rank_candidates(work: Work, *, include_review: bool) -> dict[str, list[TaskResult]]:
    """Return the candidates that could represent each task, the best first."""
    choices: dict[str, list[TaskResult]] = {}
    for result in work.results.values():
        task = work.tasks.get(result.task)
        is_eligible = result.counts or (include_review and result.awaits_review)
        if task is not None and not task.dropped and is_eligible:
            choices.setdefault(result.task, []).append(result)
    for candidates in choices.values():
        candidates.sort(key=_rank_within_task)
    return choices


def _rank_within_task(result: TaskResult) -> tuple[bool, bool, bool, bool, int, str]:
    # A candidate whose blame has expired must not displace the one that was rebased from it.
    was_blamed = result.blame is not None and not result.approved_after_blame
    return (
        was_blamed,
        not result.approved,
        not result.counts,
        not result.chosen,
        result.at,
        result.id,
    )
