"""What `waggle sync` does for the queue in place of a worker.

Most syncs have nothing to do here, so the queue's modules are loaded only on demand.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.git.transport import Transport
from waggle.core.log.space import LocalSpace
from waggle.core.sync.git_sync import Report
from waggle.core.votes.candidates import has_worker_candidates
from waggle.workqueue.scheduling.checkpoint_refs import lock_record

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot


def refresh_integration_branch(
    space: LocalSpace,
    environ: Mapping[str, str],
    refresh: Callable[[], Snapshot],
    warn: Callable[[str], None],
) -> None:
    """Rebuild `waggle/next` with the new entries, if any device has run the queue."""
    has_settings = os.path.exists(os.path.join(space.store_dir, "work.json"))
    if not (has_settings or has_worker_candidates(space.refresh_view())):
        return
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
        warn(f"waggle/next was not updated: {error.message}. {error.next_step}")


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
        return [f"the checkpoint refs were not updated: {error.message}. {error.next_step}"]
    if update.push_error:
        return [*update.warnings, checkpoint_sync.describe_push_error(update.push_error)]
    return update.warnings
