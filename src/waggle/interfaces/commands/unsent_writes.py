"""Whether a command's write has left this device, and whether a worker here will send it."""

from __future__ import annotations

from waggle.base.git.table_dirs import is_table_name
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.accepted_vector import get_accepted_seqs
from waggle.core.log.view.statement_log import is_trusted_elsewhere
from waggle.interfaces.registry import is_package_present


def has_unsent_write(space: LocalSpace) -> bool:
    """Return whether other devices wait for the last write of `space`, and it has not left."""
    written = space.last_written
    # Only a run with --share sends a table.
    if written is None or is_table_name(space.name) or not _is_awaited(space):
        return False
    # These are slow to load, and a device that works alone does not need them.
    from waggle.core.sync.last_sync import has_remote
    from waggle.core.sync.replication_status import load_acknowledgements, load_remote_statuses

    remotes = load_remote_statuses(space).values()
    sent = [remote.own for remote in remotes if remote.replica == space.replica]
    sent += [ack.seq for ack in load_acknowledgements(space.store_dir, space.name).values()]
    return max(sent, default=0) < written.seq and has_remote(space)


def _is_awaited(space: LocalSpace) -> bool:
    """Return whether anyone counts on this device's writes. Trust in one direction is enough."""
    return (
        space.config.sync_after_write
        or space.read_snapshot().has_peers
        or is_trusted_elsewhere(space.refresh_view(), [space.journal.replica])
    )


def is_stranded(space: LocalSpace) -> bool:
    """Return whether the log has no remote, in a clone with a git remote and other devices."""
    if is_table_name(space.name) or space.read_sync_settings().remotes or space.remote_variable:
        return False
    own = {space.journal.replica, *space.journal.list_former_replicas()}
    has_other_logs = not own.issuperset(get_accepted_seqs(space.refresh_view()))
    has_others = has_other_logs or space.read_snapshot().has_peers
    return has_others and bool(space.objects.git.list_remotes())


def has_worker(space: LocalSpace) -> bool:
    """Return whether `waggle work` is running in this clone."""
    if not is_package_present("workqueue"):
        return False
    from waggle.workqueue.scheduling.status_cache import is_worker_running  # slow to load

    return is_worker_running(space.store_dir)
