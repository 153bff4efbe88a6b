"""Pools of invited workers: who belongs to one, how far each log counts, and what it may contain.

Signatures are checked once, when an entry is scanned. The tables only gain rows, and the queries
join them, so the result does not depend on the order in which the entries arrive.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Sequence
from functools import cache

import msgspec
from msgspec import Struct

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.sqlite import cache_until_write, query_int
from waggle.core.log.format.chain import Link
from waggle.core.log.format.entry import Body, build_decoders
from waggle.core.log.format.invitations import (
    POOL_KINDS,
    Enroll,
    Invite,
    Revoke,
    find_certifying_key,
)
from waggle.core.log.format.statements import find_rejection_reason

SCHEMA = """
CREATE TABLE invitation(key TEXT, pool TEXT, made INTEGER, expires INTEGER,
  PRIMARY KEY(key, pool, made, expires)) WITHOUT ROWID;
CREATE TABLE revocation(pool TEXT, made INTEGER, reason TEXT, PRIMARY KEY(pool, made, reason))
  WITHOUT ROWID;
CREATE TABLE kept_log(replica TEXT, pool TEXT, made INTEGER, seq INTEGER,
  PRIMARY KEY(replica, pool, made, seq)) WITHOUT ROWID;
CREATE TABLE enrollment(replica TEXT, key TEXT, joined INTEGER, PRIMARY KEY(replica, key, joined))
  WITHOUT ROWID;
CREATE INDEX enrollment_key ON enrollment(key, joined);
"""
"""`enrollment` has every log that starts with a certificate. `key` is empty if it is invalid."""
_DECODERS = build_decoders(POOL_KINDS)


def record_pool_entries(
    db: sqlite3.Connection,
    space: str,
    operators: frozenset[str],
    replica: str,
    links: Sequence[Link],
) -> bool:
    """Store the invitations, revocations and certificate in `links`. Return whether any is new."""
    changes_before = db.total_changes
    for link in links:
        if link.envelope.kind not in _DECODERS:
            continue
        try:
            body = _DECODERS[link.envelope.kind](link.line)
        except msgspec.DecodeError:  # skipped like any malformed entry; `waggle verify` reports it
            continue
        if isinstance(body, Enroll) and link.seq == 1:
            key = find_certifying_key(body, space, replica)
            row = (replica, key, timestamp_to_millis(link.envelope.at))
            db.execute("INSERT OR IGNORE INTO enrollment VALUES(?,?,?)", row)
        elif isinstance(body, (Invite, Revoke)):
            payload = body.get_bytes_to_sign(space)
            if not find_rejection_reason(body, payload, operators):
                _record_statement(db, replica, body)
    return db.total_changes != changes_before


def _record_statement(db: sqlite3.Connection, replica: str, body: Invite | Revoke) -> None:
    if isinstance(body, Revoke):
        db.execute(
            "INSERT OR IGNORE INTO revocation VALUES(?,?,?)", (body.pool, body.made, body.reason)
        )
        db.executemany(
            "INSERT OR IGNORE INTO kept_log VALUES(?,?,?,?)",
            [(worker, body.pool, body.made, seq) for worker, seq in body.kept],
        )
    elif body.replica == replica:
        row = (body.public_key, body.pool, body.made, body.expires)
        db.execute("INSERT OR IGNORE INTO invitation VALUES(?,?,?,?)", row)


# --- invited devices -----------------------------------------------------------------------------


class InvitedDevice(Struct, frozen=True, gc=False):
    """A device that joined a pool with a valid invitation."""

    pool: str
    key: str
    """The invitation's public key."""
    last_seq: int | None
    """The last entry that counts if the invitation was revoked, and otherwise None."""

    @property
    def is_revoked(self) -> bool:
        """Whether its invitation was revoked."""
        return self.last_seq is not None


def load_invited_devices(
    db: sqlite3.Connection, replica: str | None = None
) -> dict[str, InvitedDevice]:
    """Return the invited devices by id: all of them, or only `replica`."""
    only = "?1 IS NULL" if replica is None else "replica = ?1"
    # One row for each invitation is several times faster than one for each of its devices. A forked
    # log can have two certificates: a revoked one is sorted last, and so is the one that applies.
    rows = db.execute(
        f"""SELECT pool, key, made,
        EXISTS(SELECT 1 FROM revocation r WHERE r.pool = i.pool AND r.made >= i.made) AS revoked,
        (SELECT group_concat(replica, ' ') FROM enrollment e
          WHERE e.key = i.key AND joined <= expires AND {only})
        FROM invitation i ORDER BY revoked, key, pool, made""",
        (replica,),
    )
    devices: dict[str, InvitedDevice] = {}
    for pool, key, made_ms, is_revoked, joined_text in rows.fetchall():
        joined = (joined_text or "").split()
        if is_revoked:
            kept = _load_kept_seqs(db, pool, made_ms, joined)
            devices.update((item, InvitedDevice(pool, key, kept.get(item, 0))) for item in joined)
        else:
            devices.update(dict.fromkeys(joined, InvitedDevice(pool, key, None)))
    return devices


def _load_kept_seqs(
    db: sqlite3.Connection, pool: str, made_ms: int, replicas: Sequence[str]
) -> dict[str, int]:
    """Return the last seq of each of `replicas` that a revocation since `made_ms` has kept."""
    rows = db.execute(
        "SELECT replica, seq FROM json_each(?) CROSS JOIN kept_log ON replica = value"
        " WHERE pool = ? AND made >= ?",
        (msgspec.json.encode(replicas).decode(), pool, made_ms),
    )
    return dict(sorted(rows))  # the highest seq is last


def find_invited_device(db: sqlite3.Connection, replica: str) -> InvitedDevice | None:
    """Return the pool membership of `replica`, or None if it was not invited."""
    return load_invited_devices(db, replica).get(replica)


@cache_until_write
def get_invited_replicas(db: sqlite3.Connection) -> frozenset[str]:
    """Return the invited devices whose entries count, fully or up to a revocation."""
    devices = load_invited_devices(db)
    return frozenset([replica for replica, device in devices.items() if device.last_seq != 0])


# --- pools ---------------------------------------------------------------------------------------


class StoredInvitation(Struct, frozen=True):
    """An invitation that an operator signed, and its first revocation."""

    key: str
    pool: str
    expires_ms: int
    revoked_ms: int | None
    reason: str | None


def list_invitations(db: sqlite3.Connection) -> list[StoredInvitation]:
    """Return all invitations, ordered by pool and then oldest first."""
    first = "FROM revocation r WHERE r.pool = i.pool AND r.made >= i.made ORDER BY r.made, reason"
    rows = db.execute(
        f"SELECT key, pool, expires, (SELECT r.made {first} LIMIT 1),"
        f" (SELECT reason {first} LIMIT 1) FROM invitation i ORDER BY pool, made, key"
    )
    return [StoredInvitation(*row) for row in rows]


def get_last_decision_time(db: sqlite3.Connection, pool: str) -> int:
    """Return the time of the last invitation to `pool` or revocation of it, or 0."""
    return query_int(
        db,
        "SELECT max(made) FROM (SELECT made FROM invitation WHERE pool = ?1"
        " UNION ALL SELECT made FROM revocation WHERE pool = ?1)",
        pool,
    )


# --- what a worker's log may contain -------------------------------------------------------------
# Trusted devices run each other's tasks and test commands, and an invitation's secret is stored on
# many machines. Its holder must not be able to give orders to the other devices. Each kind
# declares its own restrictions; see `Body`.


def is_enrolled(db: sqlite3.Connection, replica: str) -> bool:
    """Return whether a log starts with a certificate. Even an invalid one always restricts it."""
    query = "SELECT 1 FROM enrollment WHERE replica = ?"
    return db.execute(query, (replica,)).fetchone() is not None


def filter_enrolled(db: sqlite3.Connection, replicas: Iterable[str]) -> set[str]:
    """Return those of `replicas` for which `is_enrolled` holds."""
    query = "SELECT replica FROM json_each(?) CROSS JOIN enrollment ON replica = value"
    rows = db.execute(query, (msgspec.json.encode([*replicas]).decode(),))
    return {replica for (replica,) in rows}


def find_forbidden_action(body: Body) -> str | None:
    """Return what `body` does that an invited worker may not do, or None if it is allowed."""
    if allowed := body.INVITED_FIELDS:
        for name, default in _list_defaults(type(body)):
            if name not in allowed and getattr(body, name) != default:
                return f"set a task's {name}"
    return body.UNINVITED_ACTION or None


@cache
def _list_defaults(kind: type[Body]) -> list[tuple[str, object]]:
    return [(field.name, field.default) for field in msgspec.structs.fields(kind)]
