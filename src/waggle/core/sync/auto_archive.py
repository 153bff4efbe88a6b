"""Archive the logs of retired devices after a sync: in batches, or all on request."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from waggle.base.git.remote import Remote, load_mirror
from waggle.base.git.transport import Transport
from waggle.base.utils import local_files
from waggle.base.utils.text import format_count, sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.retirement import get_retired_replicas
from waggle.core.sync.archiving import RemoteArchived, archive_logs, find_logs_to_archive
from waggle.core.sync.git_sync import GitSync, Report
from waggle.core.sync.upkeep import AFTER_ARCHIVING

ARCHIVE_BATCH_LOGS = 50
"""A sync archives the logs of retired devices once this many have their own refs on a remote."""
ARCHIVE_ATTEMPTS_MAX = 3
"""How often `members archive` starts again because another device has changed the archive."""
ARCHIVE_RETRY_MS = 3_600_000
"""How long a device does not archive automatically after a remote has refused it."""


def describe_archiving(outcome: RemoteArchived) -> str:
    name = sanitize_line(outcome.remote, 80)
    summary = (
        f"{name}: Moved {format_count(outcome.archived, 'log')} of retired devices into the "
        "archive."
    )
    if outcome.trouble is None:
        return summary
    return (
        f"{summary} waggle could not archive the others, so they keep their own git refs, and "
        f"nothing is lost. The error was: {sanitize_line(outcome.trouble.text)}"
    )


def archive_and_clean_up(
    space: LocalSpace, transport: Transport, remote: Remote, logs: Mapping[str, str]
) -> RemoteArchived:
    """Archive `logs`, and remove what else retired devices have left behind."""
    outcome = archive_logs(space, transport, remote, logs)
    if outcome.trouble is None:
        retired = get_retired_replicas(space.refresh_view())
        for clean_up in space.registry.load_extensions(AFTER_ARCHIVING):
            clean_up(space, transport, remote, retired)
    return outcome


def sync_and_archive(space: LocalSpace, transport: Transport, remote: Remote) -> RemoteArchived:
    """Sync with `remote` and archive all retired logs, again if another device was faster."""
    for _ in range(ARCHIVE_ATTEMPTS_MAX):
        report = GitSync(space, transport, hidden=space.get_distrusted_replicas()).sync([remote])
        if (failure := report.remotes[0].trouble) is not None:
            return RemoteArchived(remote=remote.name, archived=0, trouble=failure)
        logs = find_logs_to_archive(space, remote, get_retired_replicas(space.refresh_view()))
        outcome = archive_and_clean_up(space, transport, remote, logs)
        if not outcome.has_lost_race:
            break
    return outcome


def archive_when_due(
    space: LocalSpace, transport: Transport, remotes: Sequence[Remote], report: Report
) -> list[str]:
    """Archive on each remote of a finished sync that has a full batch. Return messages to show."""
    synced = {item.remote for item in report.remotes if item.fetched and not item.trouble}
    messages = []
    for remote in remotes:
        if not (remote.can_push and remote.name in synced and _may_be_due(space, remote)):
            continue
        logs = find_logs_to_archive(space, remote, get_retired_replicas(space.refresh_view()))
        if len(logs) < ARCHIVE_BATCH_LOGS:
            continue
        outcome = archive_and_clean_up(space, transport, remote, logs)
        if outcome.has_lost_race:
            continue  # the other device is archiving the same logs
        if outcome.trouble is not None:
            now_ms = space.runtime.now_ms()
            local_files.ARCHIVE_REFUSAL.save(space.store_dir, now_ms, remote.cache_key, space.name)
        messages.append(describe_archiving(outcome))
    return messages


def _may_be_due(space: LocalSpace, remote: Remote) -> bool:
    """Return whether a remote has enough refs for a batch, and has not refused one recently."""
    if len(load_mirror(space.store_dir, remote, space.name).refs) < ARCHIVE_BATCH_LOGS:
        return False
    refused_ms = local_files.ARCHIVE_REFUSAL.load(
        space.store_dir, int, remote.cache_key, space.name
    )
    return abs(space.runtime.now_ms() - (refused_ms or 0)) >= ARCHIVE_RETRY_MS
