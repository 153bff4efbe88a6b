"""The `clean` command, which shows and frees the disk space that races use."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

from waggle.agents.races.disk_usage import RaceDiskUsage, list_race_disk_usage, remove_race_files
from waggle.commands.context import Context
from waggle.commands.operation import operation, opt
from waggle.sandbox.services.host import stop_abandoned_services
from waggle.utils.model import Model
from waggle.utils.text import format_size, sanitize_line

DAY_MS = 24 * 60 * 60 * 1000


class RaceLeftovers(Model, frozen=True, kw_only=True):
    """The files left by one race."""

    task: str
    title: str
    size: int
    """Their size on disk, in bytes."""
    folder: str
    """The directory that holds its worktrees, while any exist."""
    stays: str | None
    """The reason why they cannot be deleted, if any."""


LeftShape = RaceLeftovers  # the released name


class Cleaned(Model, frozen=True, kw_only=True):
    """The disk space that races use."""

    races: list[RaceLeftovers]
    free: int
    """The bytes that can still be freed."""
    given: int
    """The bytes that were freed."""
    warnings: tuple[str, ...] = ()
    """The services outside the sandbox that could not be stopped."""


def _format_cleaned(result: Cleaned) -> Iterator[str]:
    yield from (f"warning: {warning}" for warning in result.warnings)
    if not result.races:
        yield "nothing to clean: races use no disk space"
        return
    if result.given:
        yield f"freed {format_size(result.given)}; candidates, votes and test results were kept"
        return
    yield from _format_race_disk_usage(result.races)
    if result.free:
        yield (
            f"`waggle clean --yes` frees {format_size(result.free)} and keeps candidates and votes"
        )


@operation("clean", example="waggle clean --older 7", show=_format_cleaned)
def clean(
    context: Context,
    *,
    yes: Annotated[bool, opt("delete without asking")] = False,
    older: Annotated[
        int, opt("only races that have been inactive for this many days", "DAYS", minimum=0)
    ] = 0,
) -> Cleaned:
    """Free the disk space used by finished races.

    Lists their worktrees and transcripts, and asks before deleting them. Work that exists nowhere
    else is kept and listed: delete its directory yourself once you have what you need. Also stops
    services that earlier runs left running outside the sandbox.
    """
    warnings = stop_abandoned_services(context.worktrees_dir, context.environ)
    leftovers = list_race_disk_usage(context.space, context.worktrees_dir)
    if older:
        cutoff_ms = context.runtime.now_ms() - older * DAY_MS
        leftovers = [race for race in leftovers if race.modified_ms < cutoff_ms]
    deletable = [race for race in leftovers if race.keep_reason is None]
    table = "\n".join(_format_race_disk_usage([_build_leftover_model(race) for race in leftovers]))
    free = sum(race.size for race in deletable)
    confirmed = bool(deletable) and (
        yes or context.confirm(f"{table}\nFree {format_size(free)}? Candidates and votes are kept.")
    )
    deleted = [race for race in deletable if confirmed and remove_race_files(context.space, race)]
    size = sum(race.size for race in deleted)
    return Cleaned(
        races=[_build_leftover_model(race) for race in leftovers],
        free=free - size,
        given=size,
        warnings=tuple(warnings),
    )


def _build_leftover_model(leftover: RaceDiskUsage) -> RaceLeftovers:
    return RaceLeftovers(
        task=leftover.task.id,
        title=leftover.task.body.title,
        size=leftover.size,
        folder=leftover.runs_dir,
        stays=leftover.keep_reason,
    )


def _format_race_disk_usage(races: list[RaceLeftovers]) -> Iterator[str]:
    for race in races:
        kept_reason = f"  kept: {sanitize_line(race.stays)}" if race.stays else ""
        yield f"{format_size(race.size):>10}  {sanitize_line(race.title, 50)}{kept_reason}"
