"""Exchanges logs for tasks that involve several devices, while no worker here does so."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.utils.text import end_sentence
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.context import Context

if TYPE_CHECKING:
    from waggle.core.sync.git_sync import GitSync

TIMEOUT_S = 10.0


def _involves_other_devices(context: Context, task: Task) -> bool:
    if context.in_race or task.body.attempts <= 1 or task.state != "open":
        return False
    return _trusts_other_devices(context)


def _trusts_other_devices(context: Context) -> bool:
    return context.space.read_snapshot().has_peers


def _prepare_sync(context: Context) -> GitSync:
    from waggle.base.git.transport import Transport  # these are slow to load
    from waggle.core.sync.git_sync import GitSync

    transport = Transport(context.repository.common_dir, context.environ, TIMEOUT_S)
    context.register_stop(transport.cancel)
    return GitSync(context.space, transport, hidden=context.space.get_distrusted_replicas())


def send_task(context: Context, task: Task, verb: str = "added") -> None:
    """Send a task with several attempts, so that any device's worker can be the first."""
    if _involves_other_devices(context, task):
        send_log(context, f"The task was {verb}.")


def send_log(context: Context, done: str) -> None:
    """Send this device's log if it trusts others. A warning starts with the sentence `done`."""
    if not _trusts_other_devices(context):
        return
    from waggle.core.sync.catch_up import resolve_log_remotes  # these are slow to load
    from waggle.core.sync.upkeep import upload_content

    try:
        remotes = resolve_log_remotes(context.space)
        upload_content(context.space, remotes, TIMEOUT_S)  # before the log points to it
        report = _prepare_sync(context).send(remotes)
        reasons = [remote.trouble.text for remote in report.remotes if remote.trouble]
    except WaggleError as error:
        reasons = [error.message]
    for reason in reasons:
        context.emit(
            "warning",
            f"{end_sentence(done)} Other devices may not see this yet, because waggle could not "
            f"send it to a remote: {end_sentence(reason)} To try again, run `waggle sync`.",
        )


def fetch_attempts(context: Context, task: Task) -> list[str]:
    """Fetch the logs if another device may have decided `task`; return notes on failures."""
    if not _involves_other_devices(context, task):
        return []
    return [f"Other devices' attempts may be missing. {reason}" for reason in fetch_logs(context)]


def fetch_logs(context: Context) -> list[str]:
    """Fetch the logs if this device trusts others, and return what went wrong."""
    if not _trusts_other_devices(context):
        return []
    from waggle.core.sync.catch_up import resolve_log_remotes  # slow to load

    try:
        with context.space.snapshots.suspend():
            report = _prepare_sync(context).receive(resolve_log_remotes(context.space))
    except WaggleError as error:
        if error.code == "interrupted":
            raise
        return [f"waggle could not fetch from the remotes: {error.message}."]
    return [
        f"A fetch from a remote failed ({item.trouble.kind})."
        for item in report.remotes
        if item.trouble
    ]
