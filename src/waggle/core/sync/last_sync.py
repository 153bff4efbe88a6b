"""When this device last synced, and whether it has a remote to sync with."""

from __future__ import annotations

import os
from contextlib import suppress

from waggle.base.utils.model import Model
from waggle.base.utils.text import format_epoch_ms
from waggle.core.log.journal.wakeup import is_daemon_running
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.accepted_vector import get_accepted_seqs
from waggle.core.sync.replication_status import load_live_contact, read_raw_remote_statuses

REPOINTED = "repointed"
"""The trouble of a chosen remote that now points to another repository."""
REMOVED = "removed"
"""The trouble of a chosen remote that was removed or renamed, if no other is left."""
CURRENT_MS_MAX = 60_000
"""How long after a sync this device's data counts as current."""


class LastSync(Model, frozen=True, kw_only=True):
    """When this device last synced. What others have written since may be missing."""

    at: str | None
    """The time of the last complete sync with a remote, or of a live connection, if any."""
    is_connected: bool
    """Whether the sync daemon is connected to another device's."""
    is_current: bool
    """Whether that time is less than a minute ago."""


def read_last_sync(space: LocalSpace) -> LastSync | None:
    """Return when this device last synced, or None if there is nothing to sync with."""
    contact = load_live_contact(space.store_dir, space.name)
    if not (contact.at_ms or has_remote(space) or _has_other_devices(space)):
        return None
    now_ms = space.runtime.now_ms()
    at_ms = read_last_sync_ms(space)
    # A daemon that was killed or is suspended has not recorded the end of its connection.
    is_connected = contact.is_connected and _is_recent(contact.at_ms, now_ms)
    return LastSync(
        at=format_epoch_ms(at_ms) if at_ms else None,
        is_connected=is_connected and is_daemon_running(space.store_dir),
        is_current=_is_recent(at_ms, now_ms),
    )


def read_last_sync_ms(space: LocalSpace) -> int:
    """Return the time of the last complete sync or live connection, or 0 if there was none."""
    contact = load_live_contact(space.store_dir, space.name)
    remotes = read_raw_remote_statuses(space.store_dir, space.name).values()
    return max([contact.at_ms, *(remote.done_ms for remote in remotes)])


def _is_recent(at_ms: int, now_ms: int) -> bool:
    return at_ms > 0 and 0 <= now_ms - at_ms < CURRENT_MS_MAX


def _has_other_devices(space: LocalSpace) -> bool:
    own = {space.journal.replica, *space.journal.list_former_replicas()}
    return not own.issuperset(get_accepted_seqs(space.refresh_view()))


def is_removed_remote(space: LocalSpace, name: str) -> bool:
    """Return whether `name` was a git remote that no longer exists, rather than a URL or path."""
    if "/" in name or ":" in name or os.path.exists(name):
        return False
    if f'[remote "{name}"]'.encode() in _read_git_config(space):
        return False
    return name not in space.objects.git.run_text("remote").splitlines()  # It follows includes.


def has_remote(space: LocalSpace) -> bool:
    """Return whether a remote was chosen for the log, even if it was never used."""
    return bool(space.read_sync_settings().remotes or space.remote_variable)


def find_blocking_troubles(space: LocalSpace) -> dict[str, str]:
    """Return the trouble of each remote that stops all syncing until a person chooses again."""
    settings = space.read_sync_settings()
    if space.remote_variable or not settings.remote_urls:
        return {}
    from waggle.core.log.remote_choice import list_blocking_remotes  # slow to load

    configured = space.objects.git.list_remotes()
    blocking = list_blocking_remotes(settings, configured)
    return {name: REPOINTED if name in configured else REMOVED for name in blocking}


def _read_git_config(space: LocalSpace) -> bytes:
    """Return the repository's configuration file, which usually saves starting git."""
    # An unreadable file is left for git to report.
    with suppress(OSError), open(f"{space.repository.common_dir}/config", "rb") as config:
        return config.read()
    return b""
