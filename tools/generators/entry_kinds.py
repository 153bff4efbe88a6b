"""Finds the kinds of log entry that waggle declares."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.core.log.format.entry import Body
from waggle.interfaces.registry import REGISTRY


def list_entry_kinds() -> list[type[Body]]:
    """Return waggle's entry kinds in the order of their names, but not those that tests define."""
    for fold in REGISTRY:
        _ = fold.kinds  # Import the fold's entry kinds.
    return sorted(set(_iter_declared_kinds(Body)), key=lambda kind: kind.KIND)


def _iter_declared_kinds(base: type[Body]) -> Iterator[type[Body]]:
    for kind in base.__subclasses__():
        if "KIND" in vars(kind) and kind.__module__.startswith("waggle."):
            yield kind
        yield from _iter_declared_kinds(kind)
