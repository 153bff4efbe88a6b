"""The line that says when this device last synced, for every view of the other devices."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.core.sync.last_sync import LastSync, read_last_sync
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.local_time import localize_time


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


def format_last_sync(last_sync: LastSync | None) -> Iterator[str]:
    """Yield the line that ends a view of other devices, if there are any."""
    if last_sync is not None:
        yield describe_last_sync(last_sync)
