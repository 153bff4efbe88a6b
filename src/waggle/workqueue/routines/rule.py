"""When a device records a version of a schedule, adds a period, or gives one up. Pure."""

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
    is_removal: bool = False
    may_be_behind: bool = False
    """Whether its target may only lag behind the one from which those versions were recorded."""


def may_replace_version(facts: VersionFacts) -> bool:
    """Return whether the device records its own version. If not, it runs no period of either."""
    if facts.is_newer:
        return True
    if facts.is_removal and facts.may_be_behind:  # a removal drops tasks, so it must be certain
        return False
    # The branch was rewritten, or the devices do not share it. Insisting would fill both logs.
    return facts.is_fetched and not facts.has_recorded_commit


class PeriodFacts(Struct, frozen=True, kw_only=True):
    """Everything that decides whether the latest period's tasks are added."""

    is_added: bool = False
    """Whether it or a later one has tasks already."""
    is_blocked: bool = False
    """Whether work is paused, or entries of a trusted device are held back."""
    is_too_late: bool = False
    is_skipped: bool = False
    is_earlier_unfinished: bool = False
    had_earlier_ended: bool = True
    """Whether each earlier period had ended before it began, or had an effect that is set aside."""


def decide_period(facts: PeriodFacts) -> Literal["add", "skip", ""]:
    """Return what to do with the latest period."""
    if facts.is_added or facts.is_blocked or facts.is_too_late:
        return ""
    # A skip is final, unless its device had not heard that the earlier period was over.
    if facts.is_skipped and not facts.had_earlier_ended:
        return ""
    if facts.is_earlier_unfinished:
        return "" if facts.is_skipped else "skip"
    return "add"


RoutineListing = Literal["listed", "removed", "disputed"]
"""Whether a routine still exists. It is `disputed` while the target and the log disagree."""
DropCause = Literal["removed", "late", "replaced"]
HoldCause = Literal["disputed", "late", "overtaken"]


class LapseFacts(Struct, frozen=True, kw_only=True):
    """Everything that decides whether a period that has tasks is still wanted."""

    listing: RoutineListing = "listed"
    is_late: bool = False
    """Whether its `max_delay` has passed."""
    is_replaced: bool = False
    """Whether a later period has begun, and the schedule says `overlap = "replace"`."""
    has_started: bool = False
    """Whether one of its effects has, or may have, done something."""


def decide_drop(facts: LapseFacts) -> DropCause | None:
    """Return why the open tasks of a period are dropped, or None if they stay."""
    if facts.listing == "removed":
        return "removed"
    if facts.has_started:  # only a person can say what to do about half a deployment
        return None
    if facts.is_late:
        return "late"
    return "replaced" if facts.is_replaced else None


class EffectTimes(Struct, frozen=True, kw_only=True):
    """When the things happened that decide whether an old effect may start. 0 means never."""

    overtaken_ms: int = 0
    """When the next period that has tasks got them."""
    decided_ms: int = 0
    """A person's last comment, resolution or decision on a request, or reopening of the task."""
    attempted_ms: int = 0


def decide_hold(facts: LapseFacts, times: EffectTimes) -> HoldCause | None:
    """Return why an effect of a period that stays waits for a person, or None if it need not."""
    if facts.listing == "disputed":
        return "disputed"
    if facts.is_late:
        return "late"
    if not times.overtaken_ms:
        return None
    # Without this hold, a week of old messages would go out together when a server comes back.
    is_released = times.decided_ms >= times.overtaken_ms and times.decided_ms > times.attempted_ms
    return None if is_released else "overtaken"


def compute_stagger_ms(replica: str, devices: frozenset[str]) -> int:
    """Return how long after a period begins the device `replica`, among `devices`, looks at it."""
    earlier = sum(other < replica for other in devices)
    return min(earlier, STAGGER_STEPS_MAX) * STAGGER_MS
