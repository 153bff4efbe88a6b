"""Observes what the forge and its pull requests need from a person. It contacts no forge."""

from __future__ import annotations

from waggle.core.log.space import LocalSpace
from waggle.workqueue.attention.items import AttentionItem


def read_forge_items(space: LocalSpace) -> tuple[AttentionItem, ...]:  # noqa: ARG001
    """Return the items about the forge of `space` and its pull requests."""
    return ()
