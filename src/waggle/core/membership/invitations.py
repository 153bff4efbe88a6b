"""Invites workers to a pool, and revokes its invitations."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.format.invitations import KEPT_LOGS_MAX, Invitation, Invite, Revoke
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.journal.identity import derive_private_key
from waggle.core.log.journal.operator_key import derive_public_key
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view import pools, trust
from waggle.core.membership.retirement import sign_retirements

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def create_invitation(
    space: LocalSpace, key: Ed25519PrivateKey, pool: str, lifetime_ms: int
) -> Invitation:
    """Return a new invitation to `pool`. It works once its statement is in the log."""
    seed = space.runtime.entropy(32)
    unsigned = Invite(
        pool=pool,
        public_key=derive_public_key(derive_private_key(seed)),
        expires=space.runtime.now_ms() + lifetime_ms,
        replica=space.replica,
        made=space.next_decision_time(pools.get_last_decision_time(space.refresh_view(), pool)),
        operator="",
        signature="",
    )
    statement = sign_statement(key, unsigned, space.name)
    return Invitation(space=space.name, statement=statement, seed=seed)


def sign_trust_in_own_device(space: LocalSpace, key: Ed25519PrivateKey) -> list[trust.Trust]:
    """Return the decision that lets workers take this device's tasks, unless there is one."""
    if space.replica in trust.load_decisions(space.refresh_view(), space.replica).effective:
        return []
    decision = trust.Trust(
        replica=space.replica,
        reason="it invited workers",
        made=space.next_decision_time(0),
        operator="",
        signature="",
    )
    return [sign_statement(key, decision, space.name)]


def revoke_pool(
    space: LocalSpace, key: Ed25519PrivateKey, pool: str, reason: str, by: Agent
) -> tuple[int, int]:
    """Revoke the open invitations to `pool` and retire their workers. Return how many of each.

    What this device has accepted from those workers stays accepted. Raise `not_found`.
    """
    db = space.refresh_view()
    invitations = [stored for stored in pools.list_invitations(db) if stored.pool == pool]
    if not invitations:
        raise WaggleError(
            "not_found",
            f"there is no pool named {pool}",
            "Nothing was revoked. To list the pools, run `waggle members`.",
        )
    open_keys = {stored.key for stored in invitations if stored.revoked_ms is None}
    if not open_keys:
        return 0, 0
    heads = space.view.get_accepted_heads()
    kept = [
        (replica, heads[replica].seq)
        for replica, device in pools.load_invited_devices(db).items()
        if device.key in open_keys and replica in heads
    ]
    made_ms = space.next_decision_time(pools.get_last_decision_time(db, pool))
    bodies: list[Body] = []
    # A pool without workers needs one revocation too.
    for start in range(0, max(len(kept), 1), KEPT_LOGS_MAX):
        chunk = tuple(kept[start : start + KEPT_LOGS_MAX])
        unsigned = Revoke(
            pool=pool, kept=chunk, reason=reason, made=made_ms, operator="", signature=""
        )
        bodies.append(sign_statement(key, unsigned, space.name))
    # Their own last entry, with which they would retire, is no longer accepted.
    bodies += sign_retirements(space, key, dict(kept), made_ms)
    space.append_all([Draft(body=body) for body in bodies], by)
    space.commit_journal()
    return len(open_keys), len(kept)
