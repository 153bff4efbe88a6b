"""The landings whose push a remote or the `pre-push` hook has refused.

Like a host's notice, the explanation stays in the store and out of the permanent log.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason
from waggle.base.utils import local_files


class RefusedLanding(Struct, frozen=True, kw_only=True):
    """This clone's last push of a target, which the remote or the hook has refused."""

    onto: str
    reason: Reason
    candidates: tuple[str, ...]
    """The candidate that the remote objects to if that is known, or else all that were pushed."""
    is_about_branch: bool
    """Whether the same commits could be pushed to another branch, as far as the remote has said."""
    since_ms: int


def load_refused_landings(store_dir: str) -> list[RefusedLanding]:
    """Return the refusal of each target whose last push from this clone was refused."""
    return local_files.LANDING_REFUSALS.load(store_dir, list[RefusedLanding]) or []


def record_refused_landing(store_dir: str, refusal: RefusedLanding) -> None:
    """Store `refusal`. It continues the last one if that was about some of the same changes."""
    others = []
    for stored in load_refused_landings(store_dir):
        if stored.onto != refusal.onto:
            others.append(stored)
        elif is_still_refused(stored, refusal.candidates):
            refusal = replace(refusal, since_ms=stored.since_ms)
    local_files.LANDING_REFUSALS.save(store_dir, [*others, refusal])


def is_still_refused(refusal: RefusedLanding, candidates: Sequence[str]) -> bool:
    """Return whether a landing of `candidates` has something that `refusal` was about."""
    if not refusal.candidates:  # it was a revert
        return not candidates
    return not set(refusal.candidates).isdisjoint(candidates)


def forget_refused_landing(store_dir: str, onto: str) -> None:
    """Forget the refusal of the target `onto`, on which something has landed."""
    stored = load_refused_landings(store_dir)
    others = [refusal for refusal in stored if refusal.onto != onto]
    if others != stored:
        local_files.LANDING_REFUSALS.save(store_dir, others)
