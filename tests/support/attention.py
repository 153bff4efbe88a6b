"""The notifications that a worker would send, without a worker or a command."""

from __future__ import annotations

import os

from waggle.core.log.space import LocalSpace
from waggle.interfaces.commands.attention.outbox import Outbox
from waggle.interfaces.commands.context import Context
from waggle.workqueue.monitoring.notifier import Notification


def open_context(space: LocalSpace) -> Context:
    """Return the context of a command that runs on the open `space`."""
    context = Context(
        cwd=space.repository.work_tree, environ=os.environ, runtime=space.runtime, space=space.name
    )
    context.use_already_open_space(space)
    return context


def send_notifications(space: LocalSpace) -> list[Notification]:
    """Return what a new worker with `--notify` sends before it exits."""
    sent = []

    def deliver(notification):
        sent.append(notification)
        return True

    Outbox(deliver).send_due(open_context(space), is_exiting=True)
    return sent
