"""Join a pool with an invitation when a worker starts."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.git.remote import find_project_remote
from waggle.base.git.transport import Transport
from waggle.base.utils.text import shorten_id
from waggle.core.log import remote_choice
from waggle.core.log.format.invitations import Invitation
from waggle.core.log.journal import config, invitation_secret
from waggle.core.log.journal.invitation_secret import FILE_VARIABLE, SECRET_VARIABLE
from waggle.core.log.space import LocalSpace
from waggle.core.log.store_creation import initialize_store
from waggle.core.membership import enrollment
from waggle.core.sync.git_sync import GitSync
from waggle.core.sync.last_sync import has_remote
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.landing.background_sync import build_background_sync
from waggle.workqueue.workers.background_sync import LAST_SEND_TIMEOUT_S, TIMEOUT_S


def enroll_or_ensure_store(context: Context) -> None:
    """Set up the store, as an invited worker if the environment has an invitation.

    Raise `invalid` for a malformed invitation, and `not_allowed` for one that is expired, revoked
    or meant for another repository or space.
    """
    invitation = _read_invitation(context)
    if invitation is None:
        ensure_store(context)
        _mention_logs_on_remote(context)
    else:
        enrollment.require_usable(invitation, context.space_name, context.runtime.now_ms())
        _adopt_operator(context, invitation)
        if enrollment.enroll(context.space, invitation, context.agent):
            device = shorten_id(context.space.replica)
            context.emit(
                "remote",
                "This worker has used its invitation to join the pool "
                f"“{invitation.statement.pool}”, as device {device}.",
            )
    enrollment.raise_if_revoked(context.space)


def _read_invitation(context: Context) -> Invitation | None:
    """Return the invitation from the environment, and keep it from all child processes."""
    secret = invitation_secret.get_variable(context.environ, SECRET_VARIABLE)
    path = invitation_secret.get_variable(context.environ, FILE_VARIABLE)
    if secret is None and not path:
        return None
    invitation_secret.withhold_from_children()  # only the CLI has done so already
    context.environ = invitation_secret.remove_from(context.environ)
    return enrollment.load_invitation(secret, path, context.cwd)


def _adopt_operator(context: Context, invitation: Invitation) -> None:
    """Accept the inviting operator's decisions, provided that the logs confirm the invitation."""
    store_dir = context.repository.store_dir
    operators = config.load_config(store_dir).operators
    initialize_store(context.repository, context.runtime, (invitation.statement.operator,))
    context.reopen_space()
    try:
        remote = _find_remote_to_choose(context.space)
        is_synced = _fetch_logs(context, remote) if remote else _sync_logs(context)
        enrollment.require_in_logs(context.space, invitation, is_synced=is_synced)
        enrollment.require_no_own_tasks(context.space)
        if remote:
            remote_choice.choose_remotes(context.space, [remote], context.cwd)
            urls = remote_choice.list_urls(context.space.objects.git.list_remotes()[remote])
            context.emit(
                "remote",
                f"This worker's log goes to {remote} ({', '.join(urls)}), where it has found its "
                "invitation. If your devices now keep their logs elsewhere, start it with that URL "
                "in WAGGLE_REMOTE.",
            )
    except WaggleError:
        config.update_config(store_dir, operators=operators)
        context.reopen_space()
        raise


def _mention_logs_on_remote(context: Context) -> None:
    """Tell a device with nothing to do that it works alone, if others sync through `origin`."""
    space = context.space
    has_entries = space.journal.get_head(space.name)[0] > 0
    name = None if has_entries else _find_remote_to_choose(space)
    if name is None:
        return
    transport = Transport(context.repository.common_dir, context.environ, LAST_SEND_TIMEOUT_S)
    context.register_stop(transport.cancel)
    remote = space.resolve_remotes([name], context.cwd)[0]
    logs = transport.list_refs(remote, [remote.get_ref_dir(space.name)])
    if isinstance(logs, dict) and logs:
        context.emit(
            "warning",
            f"This worker works alone, and does not see the tasks that other devices keep on "
            f"{name}, because no remote was chosen for its log. To join them, run "
            f"`{remote_choice.format_choose_command(name)}`, or set WAGGLE_REMOTE={name} on a "
            "throw-away machine.",
        )


def _find_remote_to_choose(space: LocalSpace) -> str | None:
    """Return the git remote that an invitation chooses for the log, unless the log has one."""
    return None if has_remote(space) else find_project_remote(space.objects.git.list_remotes())


def _fetch_logs(context: Context, name: str) -> bool:
    """Fetch without sending, since the invitation may be another project's. Return if it worked."""
    space = context.space
    transport = Transport(context.repository.common_dir, context.environ, TIMEOUT_S)
    context.register_stop(transport.cancel)
    exchange = GitSync(space, transport, hidden=space.get_distrusted_replicas())
    report = exchange.receive(space.resolve_remotes([name], context.cwd))
    for item in report.remotes:
        if item.trouble:
            context.emit("remote", f"waggle could not sync with {name}: {item.trouble.text}")
    return not any(item.trouble for item in report.remotes)


def _sync_logs(context: Context) -> bool:
    """Sync with the log's remotes, and return whether that worked."""
    sync = build_background_sync(context)
    sync.sync_and_get_next_delay()
    return not any(sync.remote_errors.values())
