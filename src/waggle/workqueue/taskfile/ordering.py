"""Resolves the dependencies among a file's tasks, and orders the tasks by them. Pure."""

from __future__ import annotations

import heapq
from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct

from waggle.core.state.task_entries import DEPENDS_MAX
from waggle.workqueue.taskfile.formats.model import SourceTask
from waggle.workqueue.taskfile.limits import NESTING_MAX


class Ordering(Struct, frozen=True, kw_only=True):
    """The dependency graph of a file. Tasks are identified by their index."""

    order: list[int]
    """The tasks in the file's order, except that each follows its dependencies."""
    depends: dict[int, set[int]]
    cyclic: set[int]
    """The tasks that are in a cycle or wait for one. They are not in `order`."""


def is_finished(task: SourceTask) -> bool:
    return task.status in {"done", "cancelled"}


def index_references(tasks: Sequence[SourceTask]) -> dict[str, int]:
    """Return the index of the first task with each reference."""
    return {task.reference: index for index, task in reversed(list(enumerate(tasks)))}


def order_tasks(tasks: Sequence[SourceTask], excluded: Collection[int]) -> Ordering:
    """Order all `tasks` but the `excluded` ones, which nothing waits for.

    A task waits for its sub-tasks, and a sub-task for whatever its parent depends on. Stated
    dependencies take precedence where they contradict the order of a plan.
    """
    indexes = index_references(tasks)
    stated = {index: set[int]() for index in range(len(tasks)) if index not in excluded}
    implied = {index: set[int]() for index in stated}
    for index, named in stated.items():
        task = tasks[index]
        named.update(indexes[name] for name in task.depends if name in indexes)
        inherited = _list_inherited_dependencies(tasks, indexes, task)
        implied[index] = {indexes[n] for n in (*task.after, *inherited) if n in indexes} - {index}
        parent = indexes.get(task.parent)
        if parent in stated and parent != index and not task.optional:
            stated[parent].add(index)
    for index in list(stated):
        for edges in (stated, implied):
            edges[index] = {
                other
                for other in edges[index]
                if other in stated and tasks[other].status != "cancelled"
            }
        if is_finished(tasks[index]):  # It waits for nothing, so its cycles do no harm.
            implied[index], stated[index] = implied[index] | stated[index], set()
    order = sort_topologically(stated, implied)
    positions = {index: position for position, index in enumerate(order)}
    cyclic = stated.keys() - positions.keys()
    depends = {
        index: {
            other
            for other in stated[index] | implied[index]
            if positions.get(other, -1) < positions[index]
        }
        for index in order
    }
    for index, others in depends.items():
        if len(others) > DEPENDS_MAX:
            unfinished = {other for other in others if not is_finished(tasks[other])}
            depends[index] = set() if is_finished(tasks[index]) else unfinished
    return Ordering(order=order, depends=depends, cyclic=cyclic)


def list_own_and_parents_dependencies(
    tasks: Sequence[SourceTask], indexes: Mapping[str, int], task: SourceTask
) -> list[str]:
    """Return every reference that `task` or one of its ancestors depends on, even unknown ones."""
    names = list(task.depends)
    for _ in range(NESTING_MAX):
        if task.parent not in indexes:
            break
        task = tasks[indexes[task.parent]]
        names += task.depends[: DEPENDS_MAX + 1]
    return names


def _list_inherited_dependencies(
    tasks: Sequence[SourceTask], indexes: Mapping[str, int], task: SourceTask
) -> list[str]:
    """Return what the ancestors of `task` depend on, other than their own sub-tasks."""
    inherited: list[str] = []
    for _ in range(NESTING_MAX):
        if task.parent not in indexes:
            break
        task = tasks[indexes[task.parent]]
        inherited += [
            name
            for name in task.depends[: DEPENDS_MAX + 1]
            if name in indexes and tasks[indexes[name]].parent != task.reference
        ]
    return inherited


def sort_topologically(
    stated: Mapping[int, set[int]], implied: Mapping[int, set[int]]
) -> list[int]:
    """Order the nodes, lowest first. If no node is ready, ignore one node's `implied` edges."""
    waiting = {index: (set(stated[index]), set(implied[index])) for index in stated}
    dependents: dict[int, list[int]] = {index: [] for index in stated}
    for index in stated:
        for other in stated[index] | implied[index]:
            dependents[other].append(index)
    ready = sorted((bool(implied[index]), index) for index in stated if not stated[index])
    order: list[int] = []
    while ready:
        _, index = heapq.heappop(ready)
        if waiting.pop(index, None) is None:
            continue
        order.append(index)
        for dependent in dependents[index]:
            if dependent in waiting:
                required, preferred = waiting[dependent]
                required.discard(index)
                preferred.discard(index)
                if not required:
                    heapq.heappush(ready, (bool(preferred), dependent))
    return order
