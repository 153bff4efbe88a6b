"""Group values by a key."""

from __future__ import annotations

from collections.abc import Callable, Iterable


def group_by[T, K](items: Iterable[T], key: Callable[[T], K]) -> dict[K, list[T]]:
    """Return the `items` with each `key`. Keys and items stay in the order of their appearance."""
    return group_pairs((key(item), item) for item in items)


def group_pairs[K, T](pairs: Iterable[tuple[K, T]]) -> dict[K, list[T]]:
    """Return the values of each key in `pairs`, both in the order of their appearance."""
    groups: dict[K, list[T]] = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups
