"""The line that says when this device last synced, for every view of the other devices."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.base.utils.text import format_age
from waggle.core.sync.last_sync import LastSync, has_remote, read_last_sync, read_last_sync_ms
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.local_time import localize_time

STALE_MS = 3600 * 1000


def find_last_sync(context: Context) -> LastSync | None:
    """Return when this device last synced, or None if the caller has nothing to sync with."""
    if context.in_race:  # such an agent cannot sync
        return None
    return read_last_sync(context.space)


def describe_last_sync(last_sync: LastSync) -> str:
    """Return when this device last synced, and what that means for the report above."""
    if last_sync.is_connected:
        return "This device is syncing live with another device."
    if last_sync.at is None:
        return "This device has not synced yet, so work on other devices may be missing here."
    return f"This device last synced at {localize_time(last_sync.at)}."


def describe_stale_sync(context: Context) -> str:
    """Return a warning if the last sync is so old that other people's decisions may be missing."""
    space = context.space
    if context.in_race or not space.read_snapshot().has_peers:
        return ""
    synced_ms = read_last_sync_ms(space)
    age_ms = context.runtime.now_ms() - synced_ms
    if not synced_ms or age_ms <= STALE_MS or not has_remote(space):
        return ""
    return (
        f"This device last synced {format_age(age_ms)} ago, so what follows may be out of date. To "
        "bring it up to date, run `waggle sync`."
    )


def format_last_sync(last_sync: LastSync | None) -> Iterator[str]:
    """Yield the line that ends a view of other devices, if there are any."""
    if last_sync is not None:
        yield describe_last_sync(last_sync)
