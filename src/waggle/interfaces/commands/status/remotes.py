"""What `status` shows of each remote."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    format_epoch_ms,
    sanitize_line,
)
from waggle.core.sync.last_sync import REMOVED, REPOINTED
from waggle.interfaces.commands.local_time import format_time
from waggle.workqueue.attention.facts import AttentionFacts

REMOTES_MAX = 3
"""How many remotes the text output shows."""


class RemoteShape(Model, frozen=True, kw_only=True):
    """A remote's state as of the last sync."""

    name: str
    """The name of the remote."""
    own: int
    """The last seq of this replica's log that it has."""
    takes: bool
    """Whether logs are pushed to it. They are not if git pushes to another URL."""
    logs: int
    """The number of logs that it has."""
    synced: str | None
    """The time of the last fully successful sync."""
    trouble: str | None
    """The kind of failure in the last attempt, if any."""
    synced_ms: int | None = None
    """`synced`, in milliseconds since the epoch."""


def list_remotes(facts: AttentionFacts, head: int) -> list[RemoteShape]:
    """Return the remotes as of the last sync, without contacting them."""
    return [
        RemoteShape(
            name=name,
            own=min(last_sync.own, head) if last_sync.replica == facts.replica else 0,
            takes=last_sync.takes,
            logs=last_sync.logs,
            synced=format_epoch_ms(last_sync.done_ms) if last_sync.done_ms else None,
            trouble=last_sync.trouble,
            synced_ms=last_sync.done_ms or None,
        )
        for name, last_sync in facts.remotes.items()
    ]


def format_remotes(remotes: Sequence[RemoteShape]) -> Iterator[str]:
    for remote in remotes[:REMOTES_MAX]:
        yield f"remote {sanitize_line(remote.name, 24)}: {_describe_remote(remote)}"
    if len(remotes) > REMOTES_MAX:
        yield (
            f"… and {len(remotes) - REMOTES_MAX} more remotes. To list them, run `waggle status "
            "--json`."
        )


def _describe_remote(remote: RemoteShape) -> str:
    progress = "waggle only fetches from it."
    if remote.takes:
        progress = f"This device has pushed {format_count(remote.own, 'entry')} to it."
    if remote.trouble == REPOINTED:
        return "It now points to another repository, so waggle does not sync with it."
    if remote.trouble == REMOVED:
        return "It no longer exists, so waggle does not sync."
    if remote.trouble:
        return (
            f"The last sync failed ({remote.trouble}). {progress} To try again, run `waggle sync`."
        )
    if remote.synced_ms:
        return f"The last sync was at {format_time(remote.synced_ms)}. {progress}"
    return progress
