"""Which candidates have been delivered, so that a later vote cannot undo that.

The core does not know what delivering means. For the merge queue, it is landing on a branch.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from waggle.core.log.view.registry import ExtensionPoint
from waggle.core.log.view.snapshot import ViewSnapshot

FILTER_DELIVERED = ExtensionPoint[Callable[[ViewSnapshot, Collection[str]], set[str]]]("delivered")
"""Returns those of some candidates whose delivery has succeeded or may have."""


def is_any_delivered(view: ViewSnapshot, candidates: Collection[str]) -> bool:
    """Return whether one of `candidates` has been delivered, or may have been."""
    if not candidates:
        return False
    filters = view.load_extensions(FILTER_DELIVERED)
    return any(filter_delivered(view, candidates) for filter_delivered in filters)
