"""Have a person choose the log's remote, when a command needs one."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base import errors
from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote, find_project_remote
from waggle.base.git.remote_errors import RemoteProblem, redact_credentials
from waggle.base.git.table_dirs import is_table_name
from waggle.base.git.transport import Transport
from waggle.core.log import remote_choice
from waggle.core.log.remote_choice import HOW_TO_STOP, WHAT_IS_SENT
from waggle.interfaces.commands.callers import acts_as_user
from waggle.interfaces.commands.context import Context


class RemoteDeclinedError(errors.EnvironmentError):
    """The user was asked whether the log may go to a remote, and said no."""


def require_log_remotes(context: Context) -> list[Remote]:
    """Return the log's remotes. In a terminal, ask for the project's remote if there are none.

    Raise `RemoteDeclinedError` after a no, and otherwise as `resolve_remotes` does.
    """
    try:
        return context.space.resolve_remotes((), context.cwd)
    except WaggleError as error:
        name = _find_remote_to_propose(context)
        if name is None or not (context.interactive and acts_as_user(context)):
            raise
        if not context.confirm(_format_question(context, name)):
            raise RemoteDeclinedError(
                "environment",
                f"nothing was sent, because you did not choose {name} for waggle's log",
                "To use another place, such as a private repository, run `waggle init --remote "
                "URL`.",
            ) from error
    remote_choice.choose_remotes(context.space, [name], context.cwd)
    return context.space.resolve_remotes((), context.cwd)


def require_remote_for_other_devices(context: Context, *, may_decline: bool = False) -> None:
    """Do as `require_log_remotes`, unless the devices must reach each other in another way."""
    space = context.space
    if not space.objects.git.list_remotes() or space.read_sync_settings().live:
        return
    try:
        require_log_remotes(context)
    except RemoteDeclinedError:
        if not may_decline:
            raise


def _find_remote_to_propose(context: Context) -> str | None:
    configured = context.space.objects.git.list_remotes()
    changed = remote_choice.list_changed_remotes(context.space.read_sync_settings(), configured)
    return next((name for name in changed if name in configured), find_project_remote(configured))


def _format_question(context: Context, name: str) -> str:
    urls = remote_choice.list_urls(context.space.objects.git.list_remotes()[name])
    earlier = context.space.read_sync_settings().remote_urls.get(name)
    change = f"You chose {name} when it was {', '.join(earlier)}.\n" if earlier else ""
    return (
        f"{change}Your devices exchange waggle's log through a git remote. {WHAT_IS_SENT}\n"
        f"From now on, send the log to {name} ({', '.join(urls)})?"
    )


def choose_remotes(context: Context, names: Sequence[str]) -> list[str]:
    """Store `names` as remotes of the log, and return what that means, unless nothing changed."""
    if context.in_race or not context.may_choose_remote:
        raise _make_not_allowed_error(names)
    before = context.space.read_sync_settings()
    remotes = remote_choice.choose_remotes(context.space, names, context.cwd)
    if context.space.read_sync_settings() == before:
        return []
    shown = ", ".join(map(redact_credentials, remotes))
    return [f"waggle's log now goes to {shown}. {WHAT_IS_SENT} {HOW_TO_STOP}"]


def _make_not_allowed_error(names: Sequence[str]) -> WaggleError:
    command = remote_choice.format_choose_command(redact_credentials(names[0]))
    return WaggleError(
        "not_allowed",
        "nothing was sent, because only the user may choose a remote for waggle's log",
        f"Ask the user whether the log may go there. If so, the user can run `{command}`.",
    )


def resolve_named_remotes(context: Context, names: Sequence[str], timeout_s: float) -> list[Remote]:
    """Return the remotes `names` for a sync. If the log has no usable remote, they become its."""
    space = context.space
    remotes = space.resolve_remotes(names, context.cwd)
    if is_table_name(space.name) or space.list_log_remotes():
        return remotes
    settings, configured = space.read_sync_settings(), space.objects.git.list_remotes()
    changed = remote_choice.list_changed_remotes(settings, configured)
    if all(name in settings.remotes and name not in changed for name in names):
        return remotes  # it is another of the chosen remotes that has changed
    if not (context.may_choose_remote and acts_as_user(context)):
        raise _make_not_allowed_error(names)  # an agent may only be following some advice
    transport = Transport(context.repository.common_dir, context.environ, timeout_s)
    context.register_stop(transport.cancel)
    # A mistyped URL must not become the log's remote. The sync reports why it is unreachable.
    mistyped = [
        remote.name
        for remote in remotes
        if remote.name in names
        and remote.name not in configured
        and isinstance(transport.list_refs(remote, [remote.get_ref_dir(space.name)]), RemoteProblem)
    ]
    if not mistyped:
        for notice in choose_remotes(context, names):
            context.emit("notice", notice)
    return remotes
