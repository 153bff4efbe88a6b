"""Scans shared files from a command, so that they stay in sync without `waggle up`."""

from __future__ import annotations

import sqlite3
import time
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.core.log.journal.wakeup import is_lock_held, is_up_running
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.core.files.synchronizer import FileSynchronizer

SETTLE_TIMEOUT_S = 3.0
"""The longest that a command waits for a recently written file to stop changing."""
_POLL_INTERVAL_S = 0.1


def may_share_files(context: Context) -> bool:
    """Return whether the caller's device has ever shared a file, and the caller can reach it."""
    if context.in_race or context.space_name != DEFAULT_SPACE:
        return False
    return local_files.FILE_VERSIONS.exists(context.repository.store_dir)


def wait_until_watched(context: Context) -> bool:
    """Return whether `waggle up` watches the shared files. Give it time to begin."""
    from waggle.core.files.watcher import LOCK_NAME

    store_dir = context.repository.store_dir
    for _ in range(int(SETTLE_TIMEOUT_S / _POLL_INTERVAL_S)):
        if not is_up_running(store_dir):
            break
        if is_lock_held(store_dir, LOCK_NAME):
            return True
        with context.space.snapshots.suspend():
            time.sleep(_POLL_INTERVAL_S)
    return False  # it may be running and unable to watch them, as in a linked worktree


def sync_shared_files(context: Context, *, wait_until_stable: bool = False) -> None:
    """Save local edits to shared files and write incoming ones, if any files are shared.

    If `waggle up` is running, it does this instead. `wait_until_stable` waits for files that
    were just written. Errors become warnings and do not fail the command.
    """
    if not may_share_files(context):
        return
    from waggle.core.files.watcher import open_synchronizer

    try:
        follow_client_memory(context)
        with open_synchronizer(context.space, long_running=False) as sharer:
            scan_shared_files(context, sharer, wait_until_stable=wait_until_stable)
    except (WaggleError, OSError, sqlite3.Error) as error:
        if not isinstance(error, WaggleError) or error.code != "busy":
            context.emit(
                "warning",
                "waggle could not sync the shared files, so they may be out of date. To try "
                f"again, run `waggle files`. The error was: {error}",
            )


def follow_client_memory(context: Context) -> None:
    """Keep a client's shared memory in the directory where that client looks for it."""
    if may_share_files(context) and is_package_present("isolation"):
        from waggle.interfaces.commands.shared_files.claude_memory import follow_memory

        follow_memory(context)


def scan_shared_files(
    context: Context, sharer: FileSynchronizer, *, wait_until_stable: bool
) -> None:
    """Scan all shared files once, or repeatedly until they stop changing."""
    for _ in range(int(SETTLE_TIMEOUT_S / _POLL_INTERVAL_S) if wait_until_stable else 1):
        sharer.reader.scan_for_changes(sharer.refresh_shared_paths())
        sharer.sync_files(context.runtime.now_ms() / 1000)
        for message in sharer.take_restore_messages():
            context.emit("warning", message)
        if not (wait_until_stable and sharer.is_unsettled):
            return
        with context.space.snapshots.suspend():
            time.sleep(_POLL_INTERVAL_S)
