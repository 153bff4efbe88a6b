"""The candidate that represents a task in other work. Only an operator can rank one above it."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.log.view.registry import ExtensionPoint
from waggle.core.votes.ballot import Ballot


class Representative(Struct, frozen=True):
    """The candidate that other work is based on."""

    candidate: str
    has_landed: bool


FIND_REPRESENTATIVE = ExtensionPoint[Callable[[LocalSpace, Ballot], Representative | None]](
    "representative"
)
"""Returns the representative among a task's candidates, from entries and trust alone."""


def find_representative(space: LocalSpace, ballot: Ballot) -> Representative | None:
    """Return the candidate of `ballot` that represents its task, if one does."""
    for find in space.read_snapshot().load_extensions(FIND_REPRESENTATIVE):
        if representative := find(space, ballot):
            return representative
    return None
