"""Tells a person that what they have just added or decided is only on this device, or sends it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import make_timestamp
from waggle.base.utils.text import end_sentence
from waggle.core.log.journal.wakeup import is_daemon_running
from waggle.core.log.space import LocalSpace
from waggle.interfaces.commands.callers import acts_as_user
from waggle.interfaces.commands.named_output import use_current_names
from waggle.interfaces.commands.unsent_writes import has_unsent_write, has_worker, is_stranded
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.core.events import Event
    from waggle.interfaces.commands.context import Context, Executable

SYNC_TIMEOUT_S = 20
STRANDED_NOTICE = (
    "This stays on this device, because no remote was chosen for its log, so other devices will "
    "not act on it. To send it, run `waggle init --remote REMOTE` and then `waggle sync`."
)
UNSENT_NOTICE = (
    "Your other devices do not have this yet: run `waggle sync` to send it, or set "
    "`sync_after_write = true` in .git/waggle/config.toml to sync after each such command."
)


def execute_for_person(
    context: Context, operation: Executable, request: object
) -> tuple[Any, list[str]]:
    """Do as `context.execute` for a terminal or a page, and add the notices that end the output."""
    previous_write = context.last_write
    started_at = make_timestamp(context.runtime.now_ms())
    result = context.execute(operation, request)
    # `apply` takes no key, but finishes or reopens a task.
    may_decide = operation.writes or operation.name == "apply"
    if may_decide and context.last_write is not previous_write and acts_as_user(context):
        return result, _send_or_say_so(context, started_at)
    return result, []


def _send_or_say_so(context: Context, started_at: int) -> list[str]:
    space = context.space
    if is_stranded(space) and not is_daemon_running(space.store_dir):
        return [STRANDED_NOTICE]
    if not has_unsent_write(space):
        return []
    if space.config.sync_after_write:
        with use_current_names(context):
            notices = _sync_once(context)
            _require_yes_in_force(space, started_at)
        return notices
    if _will_be_sent(space):
        return []
    return [UNSENT_NOTICE]


def _require_yes_in_force(space: LocalSpace, started_at: int) -> None:
    """Raise `unfinished` if the sync has brought a no against a yes written since `started_at`.

    The command's result was worked out before that sync, and would say that the yes has worked.
    """
    if not is_package_present("workqueue"):
        return
    from waggle.core.state.decision_text import add_reason  # these are slow to load
    from waggle.workqueue.attention.decision_reader import read_blocked_yeses

    for blocked in read_blocked_yeses(space).values():
        if any(replica == space.replica and at >= started_at for replica, at in blocked.yes.places):
            raise WaggleError(
                "unfinished",
                "what you did was recorded and sent, but it does not let the work go ahead. "
                + add_reason(blocked.text, blocked.no).removesuffix("."),
                "This device has now synced both decisions. If you still want it to go ahead, "
                "look at it again and decide once more.",
            )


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
    from waggle.interfaces.commands.device.sync import sync  # slow to load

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
