"""Tells a person that what they have just added or decided is only on this device, or sends it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from waggle.base.errors import WaggleError
from waggle.base.utils.text import end_sentence
from waggle.core.log.journal.identity import get_user_name
from waggle.core.log.journal.wakeup import is_daemon_running
from waggle.core.log.space import LocalSpace
from waggle.interfaces.commands.unsent_writes import has_unsent_write, has_worker

if TYPE_CHECKING:
    from waggle.core.events import Event
    from waggle.interfaces.commands.context import Context, Executable

SYNC_TIMEOUT_S = 20
UNSENT_NOTICE = (
    "Your other devices do not have this yet: run `waggle sync` to send it, or set "
    "`sync_after_write = true` in .git/waggle/config.toml to sync after each such command."
)


def execute_for_person(
    context: Context, operation: Executable, request: object
) -> tuple[Any, list[str]]:
    """Do as `context.execute` for a terminal or a page, and add the notices that end the output."""
    previous_write = context.last_write
    result = context.execute(operation, request)
    # `apply` takes no key, but finishes or reopens a task.
    may_decide = operation.writes or operation.name == "apply"
    if may_decide and context.last_write is not previous_write and _is_person(context):
        return result, _send_or_say_so(context)
    return result, []


def _is_person(context: Context) -> bool:
    return not context.in_race and context.agent.name == get_user_name(context.environ)


def _send_or_say_so(context: Context) -> list[str]:
    space = context.space
    if not has_unsent_write(space):
        return []
    if space.config.sync_after_write:
        return _sync_once(context)
    if _will_be_sent(space):
        return []
    return [UNSENT_NOTICE]


def _will_be_sent(space: LocalSpace) -> bool:
    """Return whether a worker or the sync daemon runs here, and can reach the remotes."""
    from waggle.core.sync.replication_status import load_remote_statuses

    if any(remote.trouble for remote in load_remote_statuses(space).values()):
        return False
    return is_daemon_running(space.store_dir) or has_worker(space)


def _sync_once(context: Context) -> list[str]:
    """Sync as `waggle sync` does, and return what a person must know of that.

    The write is safe on this device, so a failure is only reported.
    """
    from waggle.core.sync.first_push import announce_first_push  # these are slow to load
    from waggle.interfaces.commands.device.sync import sync

    notices: list[str] = []

    def keep_notice(event: Event) -> None:
        if event.event in {"notice", "warning"}:
            notices.append(event.message or "")

    context.on_event = keep_notice
    context.interactive = False  # whether to publish unpushed commits is left to `waggle sync`
    problems = []
    try:
        for synced in sync(context, timeout=SYNC_TIMEOUT_S).spaces:
            problems += [remote.trouble.text for remote in synced.report.remotes if remote.trouble]
            for first_push in synced.begun:
                announce_first_push(notices.append, first_push)
    except WaggleError as error:
        problems.append(error.message)
    if problems:
        notices.append(_describe_failure(context.space, problems[0]))
    return notices


def _describe_failure(space: LocalSpace, problem: str) -> str:
    outcome = "This was sent to your other devices, but the sync did not finish"
    if has_unsent_write(space):
        outcome = (
            "This is recorded here, but your other devices do not have it, because the sync failed"
        )
    return f"{outcome}: {end_sentence(problem)} To try again, run `waggle sync`."
