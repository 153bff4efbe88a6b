"""What `waggle sync` does for the queue in place of a worker.

Most syncs have nothing to do here, so the queue's modules are loaded only on demand.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.git.transport import Transport
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.accepted_vector import get_accepted_seqs
from waggle.core.sync.git_sync import Report
from waggle.core.sync.upkeep import FinishedSync, SyncUpkeep
from waggle.workqueue.scheduling.checkpoint_refs import lock_record

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot


def refresh_integration_branch(
    space: LocalSpace,
    environ: Mapping[str, str],
    refresh: Callable[[], Snapshot],
    warn: Callable[[str], None],
) -> None:
    """Rebuild `waggle/next` with the new entries."""
    from waggle.workqueue.integration.work_settings import load_settings
    from waggle.workqueue.workers.idle_refresh import QueueRefresher

    refresher = QueueRefresher(space, environ, warn)
    try:
        settings = load_settings(space.store_dir)
        if refresher.is_current(settings.onto if settings else ""):
            refresher.update_status_time()
        else:
            refresher.refresh(refresh)
    except WaggleError as error:
        warn(
            "waggle could not update the merge queue (the branch waggle/next) after this sync: "
            f"{error.message}. {error.next_step}"
        )


def clean_up_after_sync(sync: FinishedSync) -> SyncUpkeep:
    """Remove the tasks that another device imported first, and the checkpoints that are spent."""
    space = sync.space
    duplicates = []
    if len(get_accepted_seqs(space.refresh_view())) > 1 and not space.is_cut_off:
        from waggle.workqueue.integration.duplicate_tasks import remove_duplicate_tasks

        duplicates = remove_duplicate_tasks(space, sync.by)
    warnings = update_leftover_checkpoint_refs(space, sync.transport, sync.report)
    return SyncUpkeep(removed_duplicates=duplicates, warnings=warnings)


def update_leftover_checkpoint_refs(
    space: LocalSpace, transport: Transport, report: Report
) -> list[str]:
    """Update or delete the checkpoint refs that workers have left, and return warnings."""
    try:
        with lock_record(space) as record:
            if not record:
                return []
        from waggle.workqueue.scheduling import checkpoint_sync  # slow to import

        reached = {exchanged.remote for exchanged in report.remotes if exchanged.fetched}
        skipped = [remote for remote in space.list_log_remotes() if remote.name not in reached]
        update = checkpoint_sync.update_checkpoint_refs(space, transport, skipped)
    except WaggleError as error:
        if error.code == "interrupted":
            raise
        warning = (
            "waggle could not update the remotes' copies of this device's unfinished agent work "
            f"(its checkpoints): {error.message}. {error.next_step}"
        )
        return [warning]
    if update.push_error:
        return [*update.warnings, checkpoint_sync.describe_push_error(update.push_error)]
    return update.warnings
