"""Connects the background sync to the command that uses it."""

from __future__ import annotations

from waggle.interfaces.commands.context import Context
from waggle.workqueue.workers.background_sync import BackgroundSync


def build_background_sync(
    context: Context, remote_errors: dict[str, str] | None = None
) -> BackgroundSync:
    """Return a sync of the command's space. Those that share `remote_errors` report each once."""
    if remote_errors is None:
        remote_errors = {}
    return BackgroundSync(
        context.open_space, context.environ, lambda: context.agent, context.emit, remote_errors
    )
