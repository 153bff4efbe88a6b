"""Join a pool with an invitation when a worker starts, and stop once the pool is revoked."""

from __future__ import annotations

import os

from waggle.commands.context import Context
from waggle.commands.device.store_setup import ensure_store, initialize_store
from waggle.commands.landing.background_sync import sync_and_get_next_delay
from waggle.errors import WaggleError
from waggle.log.invitations import Invitation, certify_replica, decode_secret
from waggle.space import LocalSpace
from waggle.state.tasks import list_visible_tasks
from waggle.store import config, invitation_secret
from waggle.store.identity import derive_private_key
from waggle.store.invitation_secret import FILE_VARIABLE, SECRET_VARIABLE
from waggle.utils.files import read_first_bytes
from waggle.utils.ids import get_writer_replica
from waggle.utils.text import format_epoch_ms, sanitize_line, shorten_id
from waggle.view import pools, trust

SECRET_BYTES_MAX = 16 * 1024
"""The maximum size of the file that holds an invitation."""


def enroll_or_ensure_store(context: Context) -> None:
    """Set up the store, as an invited worker if the environment has an invitation.

    Raise `invalid` for a malformed invitation, and `not_allowed` for one that is expired, revoked
    or meant for another repository or space.
    """
    invitation = _read_invitation(context)
    if invitation is None:
        ensure_store(context)
    else:
        _require_usable(context, invitation)
        _adopt_operator(context, invitation)
        _enroll(context, invitation)
    raise_if_revoked(context.space)


def sync_and_check_invitation(context: Context, remote_errors: dict[str, str]) -> float:
    """Sync like `sync_and_get_next_delay`; raise `not_allowed` if this worker was revoked."""
    delay_s = sync_and_get_next_delay(context, remote_errors)
    with context.open_space() as space:
        raise_if_revoked(space)
    return delay_s


def raise_if_revoked(space: LocalSpace) -> None:
    """Raise `not_allowed` if this is an invited worker whose new entries no longer count."""
    if not space.is_enrolled:
        return
    db = space.refresh_view()
    device = pools.find_invited_device(db, space.replica)
    if device is None:
        return
    decision = trust.load_decisions(db, space.replica).effective.get(space.replica)
    if decision is None:
        _require_not_revoked(space, device.key)
    elif decision.limit != trust.UNLIMITED_SEQ:
        raise WaggleError(
            "not_allowed",
            f"the operator has distrusted this worker: {sanitize_line(decision.reason)}",
            "Its work no longer counts, so it runs no agents. Ask the operator.",
        )


def _advise_new_invitation(pool: str) -> str:
    return f"Ask the operator for a new one: `waggle members invite --pool {pool}`."


def _read_invitation(context: Context) -> Invitation | None:
    """Return the invitation from the environment, and keep it from all child processes."""
    secret = invitation_secret.get_variable(context.environ, SECRET_VARIABLE)
    path = invitation_secret.get_variable(context.environ, FILE_VARIABLE)
    if secret is None and not path:
        return None
    invitation_secret.withhold_from_children()  # only the CLI has done so already
    context.environ = invitation_secret.remove_from(context.environ)
    if secret and path:
        raise WaggleError(
            "usage",
            f"both {SECRET_VARIABLE} and {FILE_VARIABLE} are set",
            "Nothing was started. Unset one of them.",
        )
    secret = (_read_secret_file(context, path) if path else secret or "").strip()
    try:
        return decode_secret(secret)
    except ValueError as error:
        raise WaggleError(
            "invalid",
            f"the invitation in {FILE_VARIABLE if path else SECRET_VARIABLE} is malformed: "
            f"{error if secret else 'it is empty'}",
            "Nothing was started. Use the whole line that `waggle members invite` printed.",
        ) from None


def _read_secret_file(context: Context, path: str) -> str:
    # The message leaves out the path, which may be the secret in the wrong variable.
    try:
        return read_first_bytes(os.path.join(context.cwd, path), SECRET_BYTES_MAX).decode(
            errors="replace"
        )
    except OSError as error:
        raise WaggleError(
            "not_found",
            f"cannot read the invitation file that {FILE_VARIABLE} names: {error.strerror}",
            f"Nothing was started. Set it to a readable file, or put the secret in "
            f"{SECRET_VARIABLE}.",
        ) from None


def _require_usable(context: Context, invitation: Invitation) -> None:
    """Reject an invitation for the reasons that need no log."""
    if invitation.space != context.space_name:
        space = sanitize_line(invitation.space)
        raise WaggleError(
            "not_allowed",
            f"the invitation is for another space: {space}, not {context.space_name}",
            f"Nothing was started. Add `--space {space}`, or use an invitation for this space.",
        )
    if context.runtime.now_ms() > invitation.statement.expires:
        raise _make_expired_error(invitation)


def _make_expired_error(invitation: Invitation) -> WaggleError:
    statement = invitation.statement
    return WaggleError(
        "not_allowed",
        f"the invitation to pool {statement.pool} expired at {format_epoch_ms(statement.expires)}",
        f"Nothing was started. {_advise_new_invitation(statement.pool)}",
    )


def _adopt_operator(context: Context, invitation: Invitation) -> None:
    """Accept the inviting operator's decisions, provided that the logs confirm the invitation."""
    store_dir = context.repository.store_dir
    operators = config.load_config(store_dir).operators
    initialize_store(context.repository, context.runtime, (invitation.statement.operator,))
    context.reopen_space()
    try:
        _require_in_logs(context, invitation)
        _require_no_own_tasks(context.space)
    except WaggleError:
        config.update_config(store_dir, operators=operators)
        context.reopen_space()
        raise


def _require_in_logs(context: Context, invitation: Invitation) -> None:
    """Sync, and check that the invitation was made in this repository and is not revoked."""
    remote_errors: dict[str, str] = {}
    sync_and_get_next_delay(context, remote_errors)
    statement, db = invitation.statement, context.space.refresh_view()
    if any(stored.key == statement.public_key for stored in pools.list_invitations(db)):
        _require_not_revoked(context.space, statement.public_key)
    elif any(remote_errors.values()):
        raise WaggleError(
            "environment",
            "cannot check the invitation, because the logs could not be fetched",
            "Nothing was started. `waggle sync` shows what is wrong with the remote.",
        )
    else:
        raise WaggleError(
            "not_allowed",
            f"the invitation to pool {statement.pool} is for another repository, or has not been "
            "pushed to this one",
            "Nothing was started. Check this clone's remote, and run `waggle sync` on the "
            f"inviting device, {shorten_id(statement.replica)}.",
        )


def _require_not_revoked(space: LocalSpace, key: str) -> None:
    for stored in pools.list_invitations(space.view.db):
        if stored.key == key and stored.revoked_ms is not None:
            reason = f": {sanitize_line(stored.reason)}" if stored.reason else ""
            raise WaggleError(
                "not_allowed",
                f"the invitation to pool {stored.pool} was revoked at "
                f"{format_epoch_ms(stored.revoked_ms)}{reason}",
                f"No agents run with it any more. {_advise_new_invitation(stored.pool)}",
            )


def _is_trusted_directly(space: LocalSpace) -> bool:
    """Return whether the operator trusts this device as one of their own."""
    db = space.refresh_view()
    decision = trust.load_decisions(db, space.replica).effective.get(space.replica)
    is_trusted = decision is not None and decision.limit == trust.UNLIMITED_SEQ
    return is_trusted and not pools.is_enrolled(db, space.replica)


def _require_no_own_tasks(space: LocalSpace) -> None:
    """Refuse to turn somebody's own clone into a worker, which would disown its tasks."""
    db = space.refresh_view()
    if (
        space.journal.get_head(space.name)[0]
        and not pools.is_enrolled(db, space.replica)
        and not _is_trusted_directly(space)
        and any(get_writer_replica(task.by) == space.replica for task in list_visible_tasks(db))
    ):
        raise WaggleError(
            "not_allowed",
            "this clone has added tasks of its own, so it cannot become an invited worker",
            f"Nothing was started. Use a fresh clone, or unset {SECRET_VARIABLE}.",
        )


def _enroll(context: Context, invitation: Invitation) -> None:
    """Make the certificate the first entry of this device's log."""
    space, statement = context.space, invitation.statement
    device = pools.find_invited_device(space.refresh_view(), space.replica)
    if _is_trusted_directly(space) or (device and device.key == statement.public_key):
        return
    if space.journal.get_head(space.name)[0]:
        # What this clone wrote before, or under another invitation, must not gain trust.
        space.commit_journal()
        space.restart_as_new_replica(space.replica, ())
    certificate = certify_replica(derive_private_key(invitation.seed), space.name, space.replica)
    space.enroll(certificate, context.agent)
    if pools.find_invited_device(space.refresh_view(), space.replica) is None:
        raise _make_expired_error(invitation)  # it ran out during the sync
    context.emit("remote", f"joined pool {statement.pool} as device {shorten_id(space.replica)}")
