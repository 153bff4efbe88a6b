"""What this clone's rounds with the forge could not do, or have left to a person.

It stays in the store and out of the log, because it quotes the forge and hooks, and because each
device has a token of its own. The file exists only while something waits.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason
from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace

ROUND_SUBJECT = "forge"
"""The subject of what concerns no single issue or pull request."""


class ForgeWait(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One reason why the work with the forge does not go on."""

    subject: str
    """Such as `issue #3`, or `ROUND_SUBJECT`."""
    key: str
    """Tells the waits of one subject apart."""
    reason: Reason
    task: str | None = None
    """The task that it holds up."""
    candidate: str | None = None
    """The candidate whose approval or rejection ends it."""
    url: str = ""
    is_failure: bool = False
    """Whether this device has failed to do something. Every device sees the other waits alike."""
    may_pass: bool = False
    """Whether it is a fault that usually ends by itself, such as an outage."""
    was_announced: bool = False
    """Whether the forge already had a comment about it when this device first saw it."""
    onto: str = ""
    """The target of the round that saw it."""
    first_ms: int = 0
    last_ms: int = 0
    """When rounds first and last saw it, without one in between that found it gone."""

    @property
    def identity(self) -> tuple[str, str]:
        """What stays the same from round to round."""
        return self.subject, self.key


class RoundFindings(Struct, frozen=True, kw_only=True):
    """The waits that one round has seen, and how far it has looked."""

    waits: tuple[ForgeWait, ...] = ()
    is_complete: bool = True
    """Whether it has read every stage and tried what it planned."""
    unsettled: Collection[str] = ()
    """The subjects about which even a complete round knows nothing new."""


def merge_waits(
    stored: Sequence[ForgeWait], findings: RoundFindings, onto: str, now_ms: int
) -> list[ForgeWait]:
    """Return what waits after a round for the target `onto`, given what was `stored` before."""
    earlier = {wait.identity: wait for wait in stored}
    waits = {wait.identity: wait for wait in stored if _may_still_apply(wait, findings, onto)}
    for wait in findings.waits:
        first = earlier.get(wait.identity) or replace(wait, first_ms=now_ms)
        waits[wait.identity] = replace(
            wait,
            onto=onto,
            was_announced=first.was_announced,
            first_ms=first.first_ms,
            last_ms=now_ms,
        )
    return list(waits.values())


def _may_still_apply(wait: ForgeWait, findings: RoundFindings, onto: str) -> bool:
    """Return whether `findings` leave open that the earlier `wait` has ended."""
    is_superseded = wait.is_failure and any(
        new.subject == wait.subject and new.is_failure and not new.may_pass
        for new in findings.waits
    )
    if is_superseded:
        return False
    if wait.task and wait.onto != onto:  # a round leaves the tasks of other targets alone
        return True
    return not findings.is_complete or wait.subject in findings.unsettled


def load_waits(space: LocalSpace) -> list[ForgeWait]:
    """Return what waited after the latest rounds in this clone."""
    return local_files.FORGE_WAITS.load(space.store_dir, list[ForgeWait], space.name) or []


def record_findings(space: LocalSpace, findings: RoundFindings, onto: str) -> None:
    """Store what a round for the target `onto` has found."""
    _save_waits(space, merge_waits(load_waits(space), findings, onto, space.runtime.now_ms()))


def forget_waits(space: LocalSpace, onto: str) -> None:
    """Forget the waits of the target `onto`, which has no forge."""
    _save_waits(space, [wait for wait in load_waits(space) if wait.onto != onto])


def _save_waits(space: LocalSpace, waits: Sequence[ForgeWait]) -> None:
    if waits:
        local_files.FORGE_WAITS.save(space.store_dir, waits, space.name)
        return
    with suppress(OSError):  # usually there is none
        os.remove(local_files.FORGE_WAITS.get_path(space.store_dir, space.name))
