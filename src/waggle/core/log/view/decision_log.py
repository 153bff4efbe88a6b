"""Where each decision is in the logs, and what its device had received; see last_word.py.

The table only repeats fields of the entries, so the view's digest leaves it out.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Collection, Iterable, Mapping
from hashlib import blake2b
from itertools import chain
from typing import cast

import msgspec
from msgspec.structs import replace

from waggle.base.utils.clock import make_timestamp
from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import WORKER_NAME_PREFIX, get_writer_replica
from waggle.core.log.format.entry import SAW_LOGS_MAX, Body, Entry, LogPlaces, UnsignedDecision
from waggle.core.log.format.statements import SignedDecision
from waggle.core.log.view import pools
from waggle.core.log.view.accepted_vector import has_several_logs, list_log_ends
from waggle.core.log.view.copies import list_alternates
from waggle.core.log.view.folds import Tables
from waggle.core.log.view.last_word import Decisions, RecordedDecision

DECISION_TYPES = (SignedDecision, UnsignedDecision)
ACTIVE_LOGS_MAX = 16
"""How many logs a person's decision names besides those in which someone has decided."""
REASON_CHARS_MAX = 200
SCHEMA = """
CREATE TABLE decision(id TEXT PRIMARY KEY, writer TEXT NOT NULL, at INTEGER NOT NULL,
  made INTEGER, statement TEXT NOT NULL, details TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE deciding_log(replica TEXT PRIMARY KEY) WITHOUT ROWID;
"""
"""`deciding_log` has the logs in which someone other than a worker has decided."""
_decode_details = msgspec.json.Decoder(
    tuple[list[tuple[str, int]] | None, list[tuple[str, int]], str, str, str]
).decode


def record_decisions(tables: Tables, entries_by_kind: Mapping[type[Body], list[Entry]]) -> None:
    """Store the decisions among the entries. Whether one counts is for its kind's fold to say."""
    db = tables.db
    kinds = [kind for kind in entries_by_kind if issubclass(kind, DECISION_TYPES)]
    for entry in chain.from_iterable(entries_by_kind[kind] for kind in kinds):
        body = cast("SignedDecision | UnsignedDecision", entry.body)
        made, statement = None, ""
        if isinstance(body, SignedDecision):
            made = body.made
            signed = body.operator.encode() + body.get_bytes_to_sign(tables.space)
            statement = blake2b(signed, digest_size=16).hexdigest()
        reason = getattr(body, "reason", "")[:REASON_CHARS_MAX]
        details = msgspec.json.encode((body.saw, body.was_at, body.NO_VERB, body.YES_VERB, reason))
        row = (entry.id, entry.writer, entry.at, made, statement, details.decode())
        db.execute("INSERT OR IGNORE INTO decision VALUES(?,?,?,?,?,?)", row)
        if not entry.by.name.startswith(WORKER_NAME_PREFIX):
            db.execute("INSERT OR IGNORE INTO deciding_log VALUES(?)", (entry.replica,))


def read_saw(
    db: sqlite3.Connection, own_replica: str, author: str, trusts: Callable[[str], bool]
) -> LogPlaces:
    """Return the field `saw` for a decision that the agent `author` writes on this device now.

    A fleet has more logs than fit into an entry. A yes only needs those that can hold a no. A
    person's decision also names the most active others, to show if it came after a landing.
    """
    deciding = {replica for (replica,) in db.execute("SELECT replica FROM deciding_log")}
    deciding.discard(own_replica)
    ends = list_log_ends(db, deciding) if deciding else []
    if not author.startswith(WORKER_NAME_PREFIX):
        others = dict(list_log_ends(db, None))
        left_out = {own_replica, *deciding, *pools.filter_enrolled(db, others)}
        ends += [end for end in others.items() if end[0] not in left_out][:ACTIVE_LOGS_MAX]
    if len(ends) > SAW_LOGS_MAX:  # strangers must not push out the logs that count
        ends.sort(key=lambda end: not trusts(end[0]))
    return tuple(sorted(ends[:SAW_LOGS_MAX]))


def may_have_crossed(db: sqlite3.Connection) -> bool:
    """Return whether a person may have decided without knowing what another device had done."""
    has_decisions = db.execute("SELECT 1 FROM deciding_log LIMIT 1").fetchone() is not None
    return has_decisions and has_several_logs(db)


def read_decisions(
    db: sqlite3.Connection, noes: Collection[str], yeses: Iterable[str]
) -> Decisions:
    """Return the decisions on one thing, given the ids of the entries against it and for it."""
    if not noes:
        return Decisions()
    return Decisions(list_recorded(db, noes), list_recorded(db, yeses))


def list_recorded(db: sqlite3.Connection, ids: Iterable[str]) -> list[RecordedDecision]:
    """Return the decisions in the entries `ids`, oldest first, and each of them only once."""
    query = "SELECT * FROM decision WHERE id IN (SELECT value FROM json_each(?)) ORDER BY at, id"
    rows = db.execute(query, (msgspec.json.encode([*ids]).decode(),)).fetchall()
    decisions = []
    for entry_id, writer, at, made, statement, details in rows:
        saw, was_at, no_verb, yes_verb, reason = _decode_details(details)
        replica = get_writer_replica(writer)
        places = (*was_at, (replica, at), *list_alternates(db, replica, at))
        decision = RecordedDecision(
            id=entry_id,
            no_verb=no_verb,
            yes_verb=yes_verb,
            writer=writer,
            at=places[0][1] if made is None else make_timestamp(made),
            places=places,
            saw=None if saw is None else dict(saw),
            statement=statement,
            reason=reason,
        )
        decisions.append(decision)
    versions = group_by(decisions, lambda decision: decision.statement or decision.id)
    return sorted(map(_merge_versions, versions.values()), key=lambda decision: decision.at)


def _merge_versions(versions: list[RecordedDecision]) -> RecordedDecision:
    """Return one decision for the entries with the same signed statement.

    Anyone can append such a statement again, which must not bring back a no that was lifted.
    """
    first = versions[0]
    if len(versions) == 1:
        return first
    places = tuple(place for version in versions for place in version.places)
    known = [version.saw for version in versions if version.saw is not None]
    ends = sorted(end for saw in known for end in saw.items())  # the last of each log counts
    return replace(first, places=places, saw=dict(ends) if known else None)
