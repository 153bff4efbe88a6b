"""A linearizability oracle for histories of one compare-and-swap register.

It follows Wing and Gong, "Testing and verifying concurrent objects" (1993): the first operation is
one that started before any other ended, so try each of those and continue with the rest. Visited
states are skipped (Lowe, "Testing for linearizability", 2017). It knows nothing about ledgers.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

Answer = Literal["yes", "no", "none"]


class RegisterOperation(NamedTuple):
    """A read that returned `old`, or a swap from `old` to `new`."""

    start: int
    end: int
    old: int
    new: int | None = None
    response: Answer = "yes"
    """`none` means that there was no response, so the swap may happen at any later time or never.
    """


def _iter_next_values(operation: RegisterOperation, value: int) -> Iterator[int]:
    """Yield the register's value after `operation`, if the operation can come next."""
    if operation.new is None:
        if value == operation.old:
            yield value
    elif value == operation.old:
        if operation.response != "no":
            yield operation.new
    elif operation.response != "yes":
        yield value


def is_linearizable(operations: Sequence[RegisterOperation], value: int = 0) -> bool:
    """Return whether some order of the operations explains every response."""
    certain = sum(
        1 << index for index, operation in enumerate(operations) if operation.response != "none"
    )
    todo = [((1 << len(operations)) - 1, value)]
    visited = set(todo)
    while todo:
        remaining, value = todo.pop()
        if not remaining & certain:
            return True
        pending = [index for index in range(len(operations)) if remaining >> index & 1]
        first_end = min(operations[index].end for index in pending if certain >> index & 1)
        for index in pending:
            if operations[index].start <= first_end:
                for next_value in _iter_next_values(operations[index], value):
                    state = (remaining & ~(1 << index), next_value)
                    if state not in visited:
                        visited.add(state)
                        todo.append(state)
    return False
