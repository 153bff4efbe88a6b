"""The candidate that represents a task in other work. Only an operator can rank one above it."""

from __future__ import annotations

from collections.abc import Callable

from waggle.core.log.space import LocalSpace
from waggle.core.log.view.registry import ExtensionPoint
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.votes.ballot import Ballot, read_ballot

FIND_REPRESENTATIVE = ExtensionPoint[Callable[[LocalSpace, Ballot], str | None]]("representative")
"""Returns the representative among a task's candidates, from entries and trust alone."""
FIND_LANDED = ExtensionPoint[Callable[[ViewSnapshot, Ballot], str | None]]("landed")
"""Returns the candidate that has landed. Every ranking may ask, so this must not rank."""


def find_representative(space: LocalSpace, ballot: Ballot) -> str | None:
    """Return the candidate of `ballot` that represents its task, if one does."""
    for find in space.read_snapshot().load_extensions(FIND_REPRESENTATIVE):
        if representative := find(space, ballot):
            return representative
    return None


def find_landed(view: ViewSnapshot, ballot: Ballot) -> str | None:
    """Return the candidate of `ballot` that has landed and is not rejected, if there is one."""
    for find in view.load_extensions(FIND_LANDED):
        if landed := find(view, ballot):
            return landed
    return None


def find_landed_candidate(space: LocalSpace, task: str) -> str | None:
    """Do as `find_landed` for the ballot of `task`."""
    view = space.read_snapshot()
    ballot = read_ballot(view, task, with_track_records=False, with_tests=False)
    return find_landed(view, ballot)
