"""Whose entries are evidence for one device, and up to where.

Accepting a log (trust.py) only puts its entries into the view. They are evidence if the operator
has trusted or invited their device, or if this store wrote them, even under a former identity.
Taking trust away after some entry leaves what was decided before that entry in force.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.core.log.format.chain import Link
from waggle.core.log.view import pools, trust
from waggle.core.log.view.trust import UNLIMITED_SEQ

SCHEMA = """
CREATE TABLE former_log(replica TEXT PRIMARY KEY, committed INTEGER NOT NULL,
  written INTEGER NOT NULL, foreign_at INTEGER) WITHOUT ROWID;
"""
"""This store's former logs: the last seq that it had committed, the last one that it is known to
have written, and the timestamp of the accepted entry after that, if another copy of the store has
gone on. The table is not part of the view's digest.
"""


class TrustedRanges(Struct, frozen=True):
    """The entries that are evidence for one device."""

    active: frozenset[str]
    """The devices that are trusted for what they do from now on, too."""
    whole: frozenset[str]
    """The devices all of whose accepted entries are evidence. This includes the `active` ones."""
    foreign_at: Mapping[str, int]
    """For each other former log of this store, the timestamp at which its evidence ends."""


def read_trusted_ranges(db: sqlite3.Connection, own_replica: str) -> TrustedRanges:
    """Return what is evidence for `own_replica`. Readers ask their `ViewSnapshot` instead."""
    decisions = trust.load_device_decisions(db).effective
    invited = pools.get_invited_replicas(db)
    active = {own_replica, *invited.difference(decisions)}
    cut_off = set()
    for replica, decision in decisions.items():
        if decision.limit == UNLIMITED_SEQ:
            active.add(replica)
        elif decision.limit and trust.was_trusted_before_cut(
            db, replica, is_invited=replica in invited
        ):
            cut_off.add(replica)
    whole = active | cut_off
    foreign_at = {}
    for replica, timestamp in db.execute("SELECT replica, foreign_at FROM former_log"):
        if timestamp is None:
            whole.add(replica)
        elif replica not in whole:
            foreign_at[replica] = timestamp
    return TrustedRanges(frozenset(active), frozenset(whole), foreign_at)


def read_former_ends(db: sqlite3.Connection) -> dict[str, int]:
    """Return the journal's record of former logs, as it was when the view was built."""
    return dict(db.execute("SELECT replica, committed FROM former_log"))


def store_former_ends(db: sqlite3.Connection, ends: Mapping[str, int]) -> None:
    """Store the journal's record of former logs in a view that has no entries yet."""
    db.executemany("INSERT INTO former_log VALUES(?1,?2,?2,NULL)", ends.items())


def extend_former_log(db: sqlite3.Connection, replica: str, seq: int) -> None:
    """Note that this store wrote the entry `seq` of a former log, and so all before it."""
    query = "UPDATE former_log SET written = max(written, ?) WHERE replica = ?"
    db.execute(query, (seq, replica))


def record_foreign_entries(db: sqlite3.Connection, replica: str, links: Sequence[Link]) -> None:
    """Note if the newly accepted `links` of a former log go past what this store wrote."""
    query = "SELECT written + 1 FROM former_log WHERE replica = ?"
    (first_foreign,) = db.execute(query, (replica,)).fetchone()
    if links[0].seq <= first_foreign <= links[-1].seq:
        timestamp = links[first_foreign - links[0].seq].envelope.at
        db.execute("UPDATE former_log SET foreign_at = ? WHERE replica = ?", (timestamp, replica))
