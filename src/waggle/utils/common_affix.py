"""Find the range in which two sequences differ by comparing large slices."""

from __future__ import annotations

from collections.abc import Callable

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import TypeVar

    S = TypeVar("S", bytes, list[bytes])


def find_single_edit(old: S, new: S) -> tuple[int, int, S]:
    """Return `(start, end, replacement)`: the one edit of `old` that turns it into `new`."""
    max_common, old_size, new_size = min(len(old), len(new)), len(old), len(new)
    start = _find_common_length(max_common, lambda low, high: old[low:high] == new[low:high])
    end = _find_common_length(
        max_common - start,
        lambda low, high: (
            old[old_size - high : old_size - low] == new[new_size - high : new_size - low]
        ),
    )
    return start, old_size - end, new[start : new_size - end]


def _find_common_length(limit: int, is_same: Callable[[int, int], bool]) -> int:
    """Return the length of the longest matching run, up to `limit`, by binary search."""
    low = 0
    while low < limit:
        middle = (low + limit + 1) // 2
        if is_same(low, middle):
            low = middle
        else:
            limit = middle - 1
    return low
