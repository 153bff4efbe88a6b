"""Checks a worker's invitation, joins its pool, and notices when it has been revoked."""

from __future__ import annotations

import os

from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_first_bytes
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import format_epoch_ms, sanitize_line, shorten_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.format.invitations import Invitation, certify_replica, decode_secret
from waggle.core.log.journal.identity import derive_private_key
from waggle.core.log.journal.invitation_secret import FILE_VARIABLE, SECRET_VARIABLE
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import pools, trust
from waggle.core.state.tasks import list_visible_tasks

SECRET_BYTES_MAX = 16 * 1024
"""The maximum size of the file that holds an invitation."""


def load_invitation(secret: str | None, path: str | None, cwd: str) -> Invitation:
    """Decode `secret`, or the file at `path` from `cwd`; raise `usage`, `not_found`, `invalid`."""
    if secret and path:
        raise WaggleError(
            "usage",
            f"both {SECRET_VARIABLE} and {FILE_VARIABLE} are set",
            "Nothing was started. Unset one of them.",
        )
    variable = SECRET_VARIABLE
    if path:
        variable = FILE_VARIABLE
        secret = _read_secret_file(os.path.join(cwd, path))
    secret = (secret or "").strip()
    try:
        return decode_secret(secret)
    except ValueError as error:
        problem = str(error) if secret else "it is empty"
        raise WaggleError(
            "invalid",
            f"the invitation in {variable} is malformed: {problem}",
            "Nothing was started. Use the whole line that `waggle members invite` printed.",
        ) from None


def _read_secret_file(path: str) -> str:
    # The message leaves out the path, which may be the secret in the wrong variable.
    try:
        return read_first_bytes(path, SECRET_BYTES_MAX).decode(errors="replace")
    except OSError as error:
        raise WaggleError(
            "not_found",
            f"cannot read the invitation file that {FILE_VARIABLE} names: {error.strerror}",
            f"Nothing was started. Set it to a readable file, or put the secret in "
            f"{SECRET_VARIABLE}.",
        ) from None


def require_usable(invitation: Invitation, space_name: str, now_ms: int) -> None:
    """Reject an invitation for the reasons that need no log."""
    if invitation.space != space_name:
        space = sanitize_line(invitation.space)
        raise WaggleError(
            "not_allowed",
            f"the invitation is for another space: {space}, not {space_name}",
            f"Nothing was started. Add `--space {space}`, or use an invitation for this space.",
        )
    if now_ms > invitation.statement.expires:
        raise _make_expired_error(invitation)


def require_in_logs(space: LocalSpace, invitation: Invitation, *, is_synced: bool) -> None:
    """Check that `invitation` was made in this repository and is not revoked."""
    statement = invitation.statement
    db = space.refresh_view()
    if any(stored.key == statement.public_key for stored in pools.list_invitations(db)):
        _require_not_revoked(space, statement.public_key)
    elif not is_synced:
        raise WaggleError(
            "environment",
            "cannot check the invitation, because the logs could not be fetched",
            "Nothing was started. `waggle sync` shows what is wrong with the remote.",
        )
    else:
        raise WaggleError(
            "not_allowed",
            f"the invitation to pool {statement.pool} was made for another repository, or has not "
            "been pushed to this repository yet",
            "Nothing was started. Check this clone's remote, and run `waggle sync` on the "
            f"inviting device, {shorten_id(statement.replica)}.",
        )


def require_no_own_tasks(space: LocalSpace) -> None:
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
            "this clone cannot join as an invited worker, because it has added tasks of its own, "
            "which an invited worker may not do",
            f"Nothing was started. Use a fresh clone, or unset {SECRET_VARIABLE}.",
        )


def enroll(space: LocalSpace, invitation: Invitation, by: Agent) -> bool:
    """Make a certificate the first entry of this device's log. Return False if it needs none."""
    statement = invitation.statement
    device = pools.find_invited_device(space.refresh_view(), space.replica)
    if _is_trusted_directly(space) or (device and device.key == statement.public_key):
        return False
    if space.journal.get_head(space.name)[0]:
        # What this clone wrote before, or under another invitation, must not gain trust.
        space.commit_journal()
        space.restart_as_new_replica(space.replica, ())
    certificate = certify_replica(derive_private_key(invitation.seed), space.name, space.replica)
    space.enroll(certificate, by)
    if pools.find_invited_device(space.refresh_view(), space.replica) is None:
        raise _make_expired_error(invitation)  # it ran out during the sync
    return True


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
            "this worker will run no agents, because it was distrusted with `waggle members "
            f"distrust`. The reason given was: {sanitize_line(decision.reason)}",
            "Its new work would be ignored. Ask the person who invited it.",
        )


def _require_not_revoked(space: LocalSpace, key: str) -> None:
    for stored in pools.list_invitations(space.view.db):
        if stored.key == key and stored.revoked_ms is not None:
            message = (
                f"the invitation to pool {stored.pool} was revoked at "
                f"{format_epoch_ms(stored.revoked_ms)}"
            )
            if stored.reason:
                message += f": {sanitize_line(stored.reason)}"
            raise WaggleError(
                "not_allowed",
                message,
                f"This worker will run no agents with it. {_advise_new_invitation(stored.pool)}",
            )


def _is_trusted_directly(space: LocalSpace) -> bool:
    """Return whether the operator trusts this device as one of their own."""
    db = space.refresh_view()
    decision = trust.load_decisions(db, space.replica).effective.get(space.replica)
    is_trusted = decision is not None and decision.limit == trust.UNLIMITED_SEQ
    return is_trusted and not pools.is_enrolled(db, space.replica)


def _make_expired_error(invitation: Invitation) -> WaggleError:
    statement = invitation.statement
    return WaggleError(
        "not_allowed",
        f"the invitation to pool {statement.pool} expired at {format_epoch_ms(statement.expires)}",
        f"Nothing was started. {_advise_new_invitation(statement.pool)}",
    )


def _advise_new_invitation(pool: str) -> str:
    return (
        "Ask the person who invited you to create a new invitation with `waggle members invite "
        f"--pool {pool}`."
    )
