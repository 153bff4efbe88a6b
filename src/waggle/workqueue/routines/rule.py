"""When a device records a version of a schedule, and what it does with a period. Pure."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

STAGGER_MS = 4000
"""Devices look at a new period this far apart, so that usually only one of them adds it."""
STAGGER_STEPS_MAX = 4


class VersionFacts(Struct, frozen=True, kw_only=True):
    """How a schedule on this device's target differs from the versions in the log."""

    is_newer: bool
    """Whether the target descends from the commit of each version that differs."""
    is_fetched: bool
    """Whether the target was fetched after those versions had arrived."""
    has_recorded_commit: bool
    """Whether this device has already recorded a version for its target's commit."""


def may_replace_version(facts: VersionFacts) -> bool:
    """Return whether the device records its own version. If not, it runs no period of either."""
    if facts.is_newer:
        return True
    # The branch was rewritten, or the devices do not share it. Insisting would fill both logs.
    return facts.is_fetched and not facts.has_recorded_commit


class PeriodFacts(Struct, frozen=True, kw_only=True):
    """Everything that decides whether the latest period's tasks are added."""

    is_added: bool = False
    """Whether it or a later one has tasks already."""
    is_blocked: bool = False
    """Whether work is paused, or entries of a trusted device are held back."""
    is_skipped: bool = False
    is_earlier_unfinished: bool = False
    had_earlier_ended: bool = True
    """Whether all tasks of earlier periods were closed before it began."""


def decide_period(facts: PeriodFacts) -> Literal["add", "skip", ""]:
    """Return what to do with the latest period."""
    if facts.is_added or facts.is_blocked:
        return ""
    # A skip is final, unless its device had not heard that the earlier period was over.
    if facts.is_skipped and not facts.had_earlier_ended:
        return ""
    if facts.is_earlier_unfinished:
        return "" if facts.is_skipped else "skip"
    return "add"


def compute_stagger_ms(replica: str, devices: frozenset[str]) -> int:
    """Return how long after a period begins the device `replica`, among `devices`, looks at it."""
    earlier = sum(other < replica for other in devices)
    return min(earlier, STAGGER_STEPS_MAX) * STAGGER_MS
