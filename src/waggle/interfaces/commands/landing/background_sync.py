"""Connects the background sync to the command that uses it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.interfaces.commands.context import Context

if TYPE_CHECKING:
    from waggle.workqueue.workers.background_sync import BackgroundSync


def build_background_sync(
    context: Context, remote_errors: dict[str, str] | None = None
) -> BackgroundSync:
    """Return a sync of the command's space. Those that share `remote_errors` report each once."""
    # `members` imports this module, and must not load the queue.
    from waggle.workqueue.workers.background_sync import BackgroundSync

    if remote_errors is None:
        remote_errors = {}
    return BackgroundSync(
        context.open_space, context.environ, lambda: context.agent, context.emit, remote_errors
    )
