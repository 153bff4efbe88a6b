"""Storage for local and received heartbeats. It keeps no history and is safe to lose.

Each space has one small SQLite file, `beats/<space>.db`, written by every process that sends,
receives or syncs heartbeats. It is not fsynced, because heartbeats lost in a power failure are sent
again, and a corrupt file is recreated. Counters survive even that: a replica's next counter is
never below the wall clock in milliseconds, nor below its own record on a remote.

    record   each replica's record: its counter and, once signed, its bytes
    beat     one row per agent, with the time its heartbeat was received
    watch    the state of the sync daemon's failure detector, for other processes
    carried  when heartbeats were last exchanged with each git remote
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from typing import Any, Literal

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils import local_files
from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.sqlite import BUSY_TIMEOUT_MS, DisposableDatabase, make_schema_initializer
from waggle.core.log.format.heartbeat import (
    HEARTBEATS_MAX,
    Heartbeat,
    HeartbeatRecord,
    SignedHeartbeats,
    verify_record,
)

SCHEMA_VERSION = 1
RECORDS_MAX = 1024
"""The most records kept. Unknown replicas are evicted first, then the least recently received."""
SCHEMA = (
    """CREATE TABLE record(replica TEXT PRIMARY KEY, counter INTEGER NOT NULL, body BLOB, key BLOB,
    signature BLOB, heard INTEGER NOT NULL, stranger INTEGER NOT NULL) WITHOUT ROWID""",
    """CREATE TABLE beat(replica TEXT, name TEXT, counter INTEGER NOT NULL, at INTEGER NOT NULL,
    since INTEGER NOT NULL, lease INTEGER NOT NULL, note TEXT NOT NULL, doing TEXT,
    heard INTEGER NOT NULL, live INTEGER NOT NULL, PRIMARY KEY(replica, name)) WITHOUT ROWID""",
    """CREATE TABLE watch(replica TEXT, name TEXT, level INTEGER NOT NULL,
    phi_milli INTEGER NOT NULL, heard_ms INTEGER NOT NULL, intervals_ms TEXT NOT NULL,
    PRIMARY KEY(replica, name)) WITHOUT ROWID""",
    "CREATE TABLE carried(place TEXT PRIMARY KEY, at INTEGER NOT NULL) WITHOUT ROWID",
)
_SELECT_HEARTBEATS = (
    "SELECT replica, name, counter, at, since, lease, note, doing, heard, live FROM beat"
)
_SELECT_SIGNED_RECORD = (
    "SELECT body, key, signature FROM record WHERE replica=? AND signature IS NOT NULL"
)


class ReceivedHeartbeat(Struct, frozen=True, kw_only=True):
    """An agent's latest heartbeat and when it was received."""

    replica: str
    heartbeat: Heartbeat
    received_ms: int
    """When it was first received (or created, if local), in milliseconds since 1970."""
    live: bool
    """Whether it was received live or created locally, rather than fetched through git."""


class DetectorState(Struct, frozen=True, kw_only=True):
    """The failure detector's assessment of an agent."""

    replica: str
    name: str
    level: int
    phi_milli: int
    received_ms: int
    """When its last heartbeat was received, by the local wall clock."""
    intervals_ms: tuple[int, ...]


class RenewalResult(Struct, frozen=True, kw_only=True):
    """The result of renewing a membership."""

    heartbeat: Heartbeat
    had_expired: bool
    """Whether the membership had expired before this renewal."""


class MergeResult(Struct, frozen=True, kw_only=True):
    """The result of merging a received record."""

    status: Literal["new", "known", "older", "refused"]
    reason: str = ""
    """Why the record was refused."""
    new_heartbeats: tuple[Heartbeat, ...] = ()
    """The heartbeats that are new, which a failure detector treats as arrivals."""


class HeartbeatStore:
    """The heartbeats of one space. Each call opens and closes the database."""

    def __init__(self, store_dir: str, space: str, wait_ms: int = BUSY_TIMEOUT_MS) -> None:
        """Set up the store. Calls raise `busy` after waiting `wait_ms` for other processes."""
        self.space = space
        path = local_files.HEARTBEATS.get_path(store_dir, space)
        self.database = DisposableDatabase(
            path,
            make_schema_initializer(SCHEMA, SCHEMA_VERSION),
            "synchronous=OFF",
            wait_ms=wait_ms,
        )

    # --- local heartbeats ------------------------------------------------------------------------

    def renew_membership(
        self,
        replica: str,
        name: str,
        now_ms: int,
        *,
        lease: int | None = None,
        note: str | None = None,
        doing: str | None = None,
    ) -> RenewalResult | None:
        """Record a heartbeat for a local agent. Return None, changing nothing, if it never joined.

        Passing `lease` (in seconds) joins the agent. For `note` and `doing`, None keeps the
        previous value and "" clears it. May raise `environment` or `busy`.
        """

        def transaction(db: sqlite3.Connection) -> RenewalResult | None:
            previous = _load_agent_heartbeat(db, replica, name)
            if previous is None and lease is None:
                return None
            counter = _advance_counter(db, replica, now_ms, now_ms)
            heartbeat = Heartbeat(
                name=name, counter=counter, at=now_ms, since=now_ms, lease=lease or 0
            )
            had_expired = False
            if previous is not None:
                had_expired = now_ms > previous.at + previous.lease * 1000
                heartbeat = replace(
                    previous, counter=counter, at=now_ms, lease=lease or previous.lease
                )
                if had_expired or previous.since > now_ms:
                    heartbeat = replace(heartbeat, since=now_ms)
            if note is not None:
                heartbeat = replace(heartbeat, note=note)
            if doing is not None:
                heartbeat = replace(heartbeat, doing=doing or None)
            received = ReceivedHeartbeat(
                replica=replica, heartbeat=heartbeat, received_ms=now_ms, live=True
            )
            _save_heartbeat(db, received)
            _evict_excess_agents(db, replica)
            return RenewalResult(heartbeat=heartbeat, had_expired=had_expired)

        return self.database.write(transaction)

    def remove_agent(self, replica: str, name: str, now_ms: int) -> bool:
        """Remove a local agent that has left, and return whether it was present."""

        def transaction(db: sqlite3.Connection) -> bool:
            deleted = db.execute("DELETE FROM beat WHERE replica=? AND name=?", (replica, name))
            if deleted.rowcount:
                _advance_counter(db, replica, now_ms, now_ms)
            return deleted.rowcount > 0

        return self.database.write(transaction)

    def get_unsigned_record(self, replica: str) -> tuple[int, list[Heartbeat]] | None:
        """Return this replica's counter and heartbeats if they need signing, or else None."""

        def transaction(db: sqlite3.Connection) -> tuple[int, list[Heartbeat]] | None:
            query = "SELECT counter FROM record WHERE replica=? AND signature IS NULL"
            row = db.execute(query, (replica,)).fetchone()
            if row is None:
                return None
            stored = _load_replica_heartbeats(db, replica)
            return row[0], [received.heartbeat for received in stored.values()]

        return self.database.read(transaction, None)

    def save_signed_record(self, signed: SignedHeartbeats, counter: int) -> None:
        """Store this replica's signed record, unless it has changed since it was signed."""

        def transaction(db: sqlite3.Connection) -> None:
            db.execute(
                "UPDATE record SET body=?, key=?, signature=? WHERE replica=? AND counter=?",
                (signed.body, signed.key, signed.signature, signed.replica, counter),
            )

        self.database.write(transaction)

    # --- received heartbeats ---------------------------------------------------------------------

    def get_signed_record(self, replica: str) -> SignedHeartbeats | None:
        """Return a replica's signed record, or None."""

        def transaction(db: sqlite3.Connection) -> SignedHeartbeats | None:
            row = db.execute(_SELECT_SIGNED_RECORD, (replica,)).fetchone()
            if row is None:
                return None
            body, key, signature = row
            return SignedHeartbeats(
                space=self.space, replica=replica, body=body, key=key, signature=signature
            )

        return self.database.read(transaction, None)

    def store_record_if_newer(
        self,
        signed: SignedHeartbeats,
        now_ms: int,
        *,
        live: bool,
        own_replica: str,
        is_unknown: bool = False,
    ) -> MergeResult:
        """Store a record from any source if it is valid and newer than the stored one.

        A record of `own_replica` only advances the counter. `is_unknown` marks a replica that has
        no local log; anyone can create any number of those. Invalid input never raises.
        `environment` and `busy` indicate local problems.
        """
        stored = self.get_signed_record(signed.replica)
        if stored is not None and stored.body == signed.body:
            # The common case for records from git. The signature has already been verified.
            return MergeResult(status="known")
        try:
            record = verify_record(signed, self.space, now_ms)
        except ValueError as error:
            return MergeResult(status="refused", reason=str(error))

        def transaction(db: sqlite3.Connection) -> MergeResult:
            query = "SELECT counter, coalesce(body, x'') FROM record WHERE replica=?"
            row = db.execute(query, (signed.replica,)).fetchone()
            stored_counter, stored_body = row or (0, b"")
            if (record.counter, signed.body) <= (stored_counter, stored_body):
                if signed.body == stored_body:
                    return MergeResult(status="known")
                return MergeResult(status="older")
            if signed.replica == own_replica:
                _advance_counter(db, own_replica, record.counter + 1, now_ms)
                return MergeResult(
                    status="older", reason="this store once signed a newer record than it now has"
                )
            new_heartbeats = _replace_heartbeats(db, signed.replica, record, now_ms, live=live)
            db.execute(
                "INSERT OR REPLACE INTO record VALUES(?,?,?,?,?,?,?)",
                (signed.replica, record.counter, signed.body, signed.key, signed.signature,
                 now_ms, is_unknown),
            )  # fmt: skip
            _evict_excess_records(db, own_replica)
            return MergeResult(status="new", new_heartbeats=new_heartbeats)

        return self.database.write(transaction)

    def list_heartbeats(self) -> list[ReceivedHeartbeat]:
        """Return the latest heartbeat of every agent, local ones too, by replica and name."""

        def transaction(db: sqlite3.Connection) -> list[ReceivedHeartbeat]:
            return [
                _decode_heartbeat_row(row)
                for row in db.execute(f"{_SELECT_HEARTBEATS} ORDER BY replica, name")
            ]

        return self.database.read(transaction, [])

    # --- exchange through git --------------------------------------------------------------------

    def is_exchange_due(self, remote_key: str, now_ms: int, interval_ms: int) -> bool:
        """Return whether heartbeats were last exchanged with a remote `interval_ms` or more ago."""

        def transaction(db: sqlite3.Connection) -> bool:
            row = db.execute("SELECT at FROM carried WHERE place=?", (remote_key,)).fetchone()
            # A time in the future comes from a clock that has since been corrected.
            return row is None or not row[0] <= now_ms < row[0] + interval_ms

        return self.database.read(transaction, default=True)

    def record_exchange(self, remote_key: str, now_ms: int) -> None:
        """Record that heartbeats were just exchanged with a remote."""
        query = "INSERT OR REPLACE INTO carried VALUES(?,?)"
        self.database.write(lambda db: db.execute(query, (remote_key, now_ms)))

    # --- failure detector state ------------------------------------------------------------------

    def save_detector_states(self, states: Iterable[DetectorState]) -> None:
        """Replace the stored states of the sync daemon's failure detector."""
        rows = [
            (state.replica, state.name, state.level, state.phi_milli, state.received_ms,
             msgspec.json.encode(state.intervals_ms).decode())
            for state in states
        ]  # fmt: skip

        def transaction(db: sqlite3.Connection) -> None:
            db.execute("DELETE FROM watch")
            db.executemany("INSERT INTO watch VALUES(?,?,?,?,?,?)", rows)

        self.database.write(transaction)

    def load_detector_states(self) -> list[DetectorState]:
        """Return the last stored detector states, which are meaningful only while a daemon runs."""

        def transaction(db: sqlite3.Connection) -> list[DetectorState]:
            names = DetectorState.__struct_fields__
            rows = db.execute("SELECT * FROM watch ORDER BY replica, name").fetchall()
            decoded_rows = ((*row[:-1], msgspec.json.decode(row[-1])) for row in rows)
            return [
                msgspec.convert(dict(zip(names, row, strict=True)), prepare_type(DetectorState))
                for row in decoded_rows
            ]

        return self.database.read(transaction, [])


def _replace_heartbeats(
    db: sqlite3.Connection, replica: str, record: HeartbeatRecord, now_ms: int, *, live: bool
) -> tuple[Heartbeat, ...]:
    """Replace a replica's heartbeats with those in `record` and return the new ones.

    An unchanged heartbeat keeps its original arrival time.
    """
    stored = _load_replica_heartbeats(db, replica)
    db.execute("DELETE FROM beat WHERE replica=?", (replica,))
    new_heartbeats = []
    for heartbeat in record.beats:
        previous = stored.get(heartbeat.name)
        received = ReceivedHeartbeat(
            replica=replica, heartbeat=heartbeat, received_ms=now_ms, live=live
        )
        if previous is not None and heartbeat.counter <= previous.heartbeat.counter:
            received = replace(received, received_ms=previous.received_ms, live=previous.live)
        else:
            new_heartbeats.append(heartbeat)
        _save_heartbeat(db, received)
    return tuple(new_heartbeats)


def _load_replica_heartbeats(db: sqlite3.Connection, replica: str) -> dict[str, ReceivedHeartbeat]:
    """Return a replica's heartbeats, keyed and sorted by agent name."""
    rows = db.execute(f"{_SELECT_HEARTBEATS} WHERE replica=? ORDER BY name", (replica,))
    return {row[1]: _decode_heartbeat_row(row) for row in rows}


def _load_agent_heartbeat(db: sqlite3.Connection, replica: str, name: str) -> Heartbeat | None:
    """Return one agent's heartbeat, or None."""
    query = f"{_SELECT_HEARTBEATS} WHERE replica=? AND name=?"
    row = db.execute(query, (replica, name)).fetchone()
    if row is None:
        return None
    return _decode_heartbeat_row(row).heartbeat


def _decode_heartbeat_row(row: tuple[Any, ...]) -> ReceivedHeartbeat:
    names = ("name", "counter", "at", "since", "lease", "note", "doing")
    heartbeat = dict(zip(names, row[1:8], strict=True))
    fields = {
        "replica": row[0],
        "heartbeat": heartbeat,
        "received_ms": row[8],
        "live": bool(row[9]),
    }
    return msgspec.convert(fields, prepare_type(ReceivedHeartbeat))


def _save_heartbeat(db: sqlite3.Connection, received: ReceivedHeartbeat) -> None:
    """Insert or replace an agent's heartbeat."""
    heartbeat = received.heartbeat
    db.execute(
        "INSERT OR REPLACE INTO beat VALUES(?,?,?,?,?,?,?,?,?,?)",
        (
            received.replica,
            heartbeat.name,
            heartbeat.counter,
            heartbeat.at,
            heartbeat.since,
            heartbeat.lease,
            heartbeat.note,
            heartbeat.doing,
            received.received_ms,
            received.live,
        ),
    )


def _advance_counter(db: sqlite3.Connection, replica: str, minimum: int, now_ms: int) -> int:
    """Advance this replica's counter to at least `minimum` and mark its record as unsigned."""
    row = db.execute("SELECT counter FROM record WHERE replica=?", (replica,)).fetchone()
    (last_counter,) = row or (0,)
    counter = max(minimum, last_counter + 1)
    db.execute(
        "INSERT OR REPLACE INTO record VALUES(?,?,NULL,NULL,NULL,?,0)", (replica, counter, now_ms)
    )
    return counter


def _evict_excess_agents(db: sqlite3.Connection, replica: str) -> None:
    """Remove the agents with the oldest heartbeats if there are too many for one record."""
    db.execute(
        "DELETE FROM beat WHERE replica=?1 AND name NOT IN (SELECT name FROM beat WHERE replica=?1"
        " ORDER BY counter DESC LIMIT ?2)",
        (replica, HEARTBEATS_MAX),
    )


def _evict_excess_records(db: sqlite3.Connection, own_replica: str) -> None:
    """Remove the records beyond RECORDS_MAX, except this replica's own."""
    evicted = db.execute(
        "SELECT replica FROM record WHERE replica<>? ORDER BY stranger, heard DESC, replica"
        " LIMIT -1 OFFSET ?",
        (own_replica, RECORDS_MAX),
    ).fetchall()
    db.executemany("DELETE FROM beat WHERE replica=?", evicted)
    db.executemany("DELETE FROM record WHERE replica=?", evicted)
