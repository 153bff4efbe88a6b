"""The commands that invite workers to a pool and revoke it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Annotated

from waggle.base.errors import EXIT_PARTIAL, WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, format_epoch_ms, format_local_time
from waggle.core.log.format.invitations import (
    POOL_PATTERN,
    encode_secret,
)
from waggle.core.membership.invitations import (
    create_invitation,
    revoke_pool,
    sign_trust_in_own_device,
)
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.remote_question import require_remote_for_other_devices
from waggle.interfaces.commands.landing.background_sync import build_background_sync
from waggle.interfaces.commands.operation import arg, operation, opt

INVITATION_DAYS_MAX = 3650
"""The longest time for which an invitation can be valid."""
_UNIT_MS = {"s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
_STDERR = 2
_RACE_REFUSAL = "only the operator decides which workers are trusted"


class Invited(Model, frozen=True, kw_only=True):
    """A new invitation."""

    secret: str
    """The value for `WAGGLE_INVITE`. It is stored nowhere, and cannot be shown again."""
    pool: str
    """The name of the pool."""
    expires: str
    """When the invitation expires."""
    synced: bool
    """Whether the remotes have the invitation. Workers can join only once they do."""


def _format_invited(result: Invited) -> Iterator[str]:
    yield result.secret


@operation(
    "members invite",
    example="waggle members invite --pool ci --expires 30d",
    show=_format_invited,
    output_style="as it is",
    race_refusal=_RACE_REFUSAL,
)
def members_invite(
    context: Context,
    *,
    pool: Annotated[
        str,
        opt(
            "a name for this group of workers, under which they are listed and can be revoked "
            "together",
            "NAME",
        ),
    ],
    expires: Annotated[str, opt("how long workers can join, such as 12h or 30d", "TIME")] = "30d",
) -> Invited:
    """Print a secret that lets workers join.

    On another machine, put the secret in WAGGLE_INVITE, or in the file that WAGGLE_INVITE_FILE
    names, and run `waggle work` in a clone. waggle then trusts that worker to claim tasks, publish
    candidates, vote and run tests. The worker cannot add tasks, approve, trust or invite.

    The secret is shown only once. This command also syncs. If no remote was chosen for the
    log, it asks for one in a terminal, and refuses in a script.
    """
    _validate_pool_name(pool)
    lifetime_ms = _parse_lifetime(expires)
    key, space = context.load_operator_key(), context.space
    require_remote_for_other_devices(context)
    _sync(context)  # an earlier revocation of the pool must not cover the new invitation
    invitation = create_invitation(space, key, pool, lifetime_ms)
    context.append(invitation.statement, *sign_trust_in_own_device(space, key))
    space.commit_journal()
    result = Invited(
        secret=encode_secret(invitation),
        pool=pool,
        expires=format_epoch_ms(invitation.statement.expires),
        synced=_sync(context),
    )
    until = format_local_time(invitation.statement.expires, context.runtime.now_ms())
    notes = (
        f"Workers with this secret in WAGGLE_INVITE can join the pool “{pool}” until {until}. Save "
        "it now, because it cannot be shown again.\n"
    )
    if not result.synced:
        notes += (
            "The invitation has not reached a remote, so workers cannot join yet. Run `waggle "
            "sync` before you start them.\n"
        )
    context.on_output(_STDERR, notes.encode())
    return result


def _validate_pool_name(pool: str) -> None:
    if not re.fullmatch(POOL_PATTERN, pool):
        raise WaggleError(
            "usage",
            "that is not a valid pool name",
            "Use up to 32 lowercase letters, digits, dots, dashes and underscores, such as `ci`.",
        )


def _parse_lifetime(text: str) -> int:
    """Parse a duration such as 30d into milliseconds, or raise `usage`."""
    match = re.fullmatch(r"([0-9]{1,9})([smhd])", text)
    lifetime_ms = int(match[1]) * _UNIT_MS[match[2]] if match else 0
    if not 0 < lifetime_ms <= INVITATION_DAYS_MAX * _UNIT_MS["d"]:
        raise WaggleError(
            "usage",
            f"{text!r} is not a valid lifetime for an invitation",
            f"Use a whole number followed by s, m, h or d, from 1s to {INVITATION_DAYS_MAX}d.",
        )
    return lifetime_ms


def _sync(context: Context) -> bool:
    """Sync the space, and return whether it has remotes and all of them were reached."""
    try:
        remotes = context.space.resolve_remotes((), context.cwd)
    except WaggleError:  # there is no remote
        return False
    sync = build_background_sync(context)
    sync.sync_and_get_next_delay()
    return not any(sync.remote_errors.get(remote.name) for remote in remotes)


class Revoked(Model, frozen=True, kw_only=True):
    """A revoked pool."""

    pool: str
    """The name of the pool."""
    invitations: int
    """How many invitations this command revoked; 0 if all were revoked already."""
    workers: int
    """How many workers had joined with them. What they wrote until now stays accepted."""
    synced: bool
    """Whether the remotes have the revocation. It applies elsewhere only once they do."""


def _format_revoked(result: Revoked) -> Iterator[str]:
    if result.invitations:
        yield (
            f"Revoked the pool “{result.pool}”, with "
            f"{format_count(result.invitations, 'invitation')} and "
            f"{format_count(result.workers, 'worker')}. The work that its workers have synced "
            "until now stays accepted, but nothing later will be."
        )
    else:
        yield f"The pool “{result.pool}” was already revoked."
    if not result.synced:
        yield (
            "waggle could not sync, so the revocation applies only on this device. The workers "
            "can continue until `waggle sync` succeeds here."
        )


@operation(
    "members revoke",
    example='waggle members revoke ci --reason "the secret leaked"',
    show=_format_revoked,
    status=lambda result: 0 if result.synced else EXIT_PARTIAL,
    race_refusal=_RACE_REFUSAL,
)
def members_revoke(
    context: Context,
    pool: Annotated[str, arg("POOL", "the name of the pool")],
    *,
    reason: Annotated[
        str,
        opt(
            "your reason, which is recorded in the log, where other people and agents can read it",
            "TEXT",
        ),
    ] = "",
) -> Revoked:
    """Revoke a pool's invitations and stop its workers.

    A pool is the group of workers that joined with `waggle members invite --pool NAME`. This
    command syncs first, and keeps the work that they have sent until then. Nothing later is
    accepted. You can create a new invitation to the same pool afterwards.
    """
    _validate_pool_name(pool)
    key, space = context.load_operator_key(), context.space
    _sync(context)
    invitations, workers = revoke_pool(space, key, pool, reason, context.agent)
    return Revoked(pool=pool, invitations=invitations, workers=workers, synced=_sync(context))
