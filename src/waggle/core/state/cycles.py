"""Dependency cycles among tasks, in which no task ever becomes ready."""

from __future__ import annotations

import sqlite3
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from graphlib import CycleError, TopologicalSorter

from waggle.core.state.task_lists import (
    list_blocked_task_ids,
    list_blockers,
    list_tasks_blocked_by_later_ones,
)

VISITS_MAX = 1000
"""The number of blocked tasks that the search for the cycle of one task visits."""


def find_cycle_through(db: sqlite3.Connection, task: str) -> tuple[str, ...]:
    """Return the shortest dependency cycle through `task`, starting with the task itself.

    The result is empty if there is no cycle among its first `VISITS_MAX` transitive dependencies.
    """
    return find_shortest_cycle(task, partial(list_blockers, db))


def find_shortest_cycle[T](start: T, get_blockers: Callable[[T], Iterable[T]]) -> tuple[T, ...]:
    """Return the shortest cycle from `start` among `VISITS_MAX` of its blockers, or ()."""
    paths: dict[T, tuple[T, ...]] = {start: (start,)}
    queue = deque([start])
    while queue and len(paths) <= VISITS_MAX:
        current = queue.popleft()
        for blocker in get_blockers(current):
            if blocker == start:
                return paths[current]
            if blocker not in paths:
                paths[blocker] = (*paths[current], blocker)
                queue.append(blocker)
    return ()


def find_tasks_behind_cycles(db: sqlite3.Connection) -> set[str]:
    """Return the tasks that are in a cycle or wait for one, in one pass over all dependencies."""
    blockers = {task: list_blockers(db, task) for task in list_blocked_task_ids(db, -1)}
    sorter = TopologicalSorter(blockers)
    remaining = set(blockers)
    with suppress(CycleError):  # The tasks that do not wait for a cycle are still returned.
        sorter.prepare()
    while ready := sorter.get_ready():
        sorter.done(*ready)
        remaining.difference_update(ready)
    return remaining


def find_cycles(db: sqlite3.Connection) -> list[tuple[str, ...]]:
    """Return dependency cycles, each starting at its lowest task id.

    Of several cycles that share tasks, at least one is returned, but not necessarily all.
    """
    return sorted(set(_iter_cycles(db)))


def _iter_cycles(db: sqlite3.Connection) -> Iterator[tuple[str, ...]]:
    """Search depth first and yield the cycles that back edges close."""
    finished: set[str] = set()
    # Every cycle has such a task, and most queues have none.
    for root in list_tasks_blocked_by_later_ones(db):
        if root in finished:
            continue
        path = [root]
        path_index = {root: 0}
        iterators = [iter(list_blockers(db, root))]
        while path:
            blocker = next(iterators[-1], None)
            if blocker is None:
                del path_index[path[-1]]
                finished.add(path.pop())
                iterators.pop()
            elif blocker in path_index:
                cycle = path[path_index[blocker] :]
                lowest = cycle.index(min(cycle))
                yield (*cycle[lowest:], *cycle[:lowest])
            elif blocker not in finished:
                path_index[blocker] = len(path)
                path.append(blocker)
                iterators.append(iter(list_blockers(db, blocker)))
