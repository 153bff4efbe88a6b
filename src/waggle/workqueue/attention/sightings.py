"""When this device has seen each item come and go, so that one which returns is news. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from msgspec import Struct
from msgspec.structs import replace

GONE_MS = 60_000
"""An item must be missing for this long, since a worker that starts does not know all of them."""
GONE_KEPT_MAX = 500
"""How many of the items that are gone are remembered."""


class Sighting(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What this device has seen of one item. The first two times are by its own clock."""

    listed_ms: int = 0
    """Since when it is listed, or 0 if it is gone."""
    missing_ms: int = 0
    """When it was first found missing, or 0 if it was listed at the last look."""
    outdated_ms: int = 0
    """The time of the last notification before it was gone, which says nothing about a return."""


def add_listed(
    sightings: Mapping[str, Sighting], listed: Collection[str], now_ms: int
) -> dict[str, Sighting]:
    """Return `sightings` after a look that has found the subjects `listed`."""
    updated = dict(sightings)
    for subject in listed:
        sighting = sightings.get(subject, Sighting())
        updated[subject] = replace(sighting, listed_ms=sighting.listed_ms or now_ms, missing_ms=0)
    return updated


def mark_missing(
    sightings: Mapping[str, Sighting],
    listed: Collection[str],
    now_ms: int,
    read_sent_ms: Callable[[str], int],
) -> dict[str, Sighting]:
    """Return `sightings` after a look that has found only the subjects `listed`."""
    updated = dict(sightings)
    for subject, sighting in sightings.items():
        if subject in listed or not sighting.listed_ms:
            continue
        if not sighting.missing_ms:
            updated[subject] = replace(sighting, missing_ms=now_ms)
        elif now_ms - sighting.missing_ms >= GONE_MS:
            updated[subject] = replace(sighting, listed_ms=0, outdated_ms=read_sent_ms(subject))
    gone = [subject for subject, sighting in updated.items() if not sighting.listed_ms]
    gone.sort(key=lambda subject: -updated[subject].missing_ms)
    for subject in gone[GONE_KEPT_MAX:]:
        del updated[subject]
    return updated
