"""Which entry stands for an id if entries were appended again under a new replica (`was`).

Nothing proves that a copy equals its original. An untrusted entry therefore never stands for a
trusted one, and an untrusted copy that stands alone is marked as unverified.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.core.log.view import pools
from waggle.core.log.view.trusted_ranges import (
    extend_former_log,
    read_former_ends,
    read_trusted_ranges,
)

SCHEMA = """
CREATE TABLE copy_holder(replica TEXT PRIMARY KEY, is_trusted INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE unverified_copy(id TEXT PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE alternate(
    replica TEXT, at INTEGER, other_replica TEXT, other_at INTEGER,
    PRIMARY KEY(replica, at, other_replica, other_at)
) WITHOUT ROWID;
"""
"""The trust with which the entries were chosen, the ids for which an untrusted copy stands, and the
other trusted versions of each. All depend on the reader, so they are not part of the view's digest.
"""


class EntryVersion(Struct, frozen=True, gc=False):
    """An accepted entry that is a copy, or that has one."""

    original: str
    id: str
    replica: str
    seq: int
    at: int = 0


class _Rank(Struct, frozen=True, order=True, gc=False):
    """The smallest stands for the others."""

    is_untrusted: bool
    is_copy: bool
    is_invited: bool
    id: str


def choose_representatives(
    db: sqlite3.Connection, own_replica: str, versions: Sequence[EntryVersion]
) -> dict[str, str]:
    """Return the id of the one entry that stands for each original id, and record how it was found.

    There can be several copies, because each copy of a store appends the entry again.
    """
    by_decision = _list_trusted_by_decision(db, own_replica)
    own = _find_own_versions(db, own_replica, versions)
    holders = {version.replica for version in versions}
    invited = pools.filter_enrolled(db, holders)
    ranks: dict[EntryVersion, _Rank] = {}
    best: dict[str, _Rank] = {}
    for version in versions:
        rank = _Rank(
            is_untrusted=version.replica not in by_decision and version.id not in own,
            is_copy=version.id != version.original,
            is_invited=version.replica in invited,
            id=version.id,
        )
        ranks[version] = rank
        best[version.original] = min(rank, best.get(version.original, rank))
    rows = [(replica, replica in by_decision) for replica in holders]
    db.executemany("INSERT OR REPLACE INTO copy_holder VALUES(?,?)", rows)
    unverified = [(item,) for item, rank in best.items() if rank.is_untrusted and rank.is_copy]
    db.executemany("INSERT OR IGNORE INTO unverified_copy VALUES(?)", unverified)
    _record_alternates(db, ranks, best)
    return {original: rank.id for original, rank in best.items()}


def _record_alternates(
    db: sqlite3.Connection, ranks: Mapping[EntryVersion, _Rank], best: Mapping[str, _Rank]
) -> None:
    """Record the trusted versions whose files may stand in for those of the `best` one."""
    version_by_id = {version.id: version for version in ranks}
    for version, rank in ranks.items():
        best_rank = best[version.original]
        if rank == best_rank or rank.is_untrusted:
            continue
        chosen = version_by_id[best_rank.id]
        row = (chosen.replica, chosen.at, version.replica, version.at)
        db.execute("INSERT OR IGNORE INTO alternate VALUES(?,?,?,?)", row)


def list_alternates(db: sqlite3.Connection, replica: str, at: int) -> list[tuple[str, int]]:
    """Return the replica and timestamp of each other trusted version of an entry in the view."""
    query = "SELECT other_replica, other_at FROM alternate WHERE replica = ? AND at = ?"
    return db.execute(query, (replica, at)).fetchall()


def _find_own_versions(
    db: sqlite3.Connection, own_replica: str, versions: Sequence[EntryVersion]
) -> set[str]:
    """Return the ids of the `versions` that this store wrote, and extend its former logs by them.

    It had the original of each entry that it has copied, even if another store committed that.
    """
    former_ends = read_former_ends(db)
    written = [
        version
        for version in versions
        if version.replica == own_replica or version.seq <= former_ends.get(version.replica, 0)
    ]
    copied = {version.original for version in written}
    for version in versions:
        if version.id in copied and version.replica in former_ends:
            extend_former_log(db, version.replica, version.seq)
            written.append(version)
    return {version.id for version in written}


def is_choice_outdated(db: sqlite3.Connection, own_replica: str) -> bool:
    """Return whether trust has changed for a device that has a copy or its original."""
    holders: Mapping[str, int] = dict(db.execute("SELECT * FROM copy_holder"))
    if not holders:
        return False
    trusted = _list_trusted_by_decision(db, own_replica)
    return any(bool(was_trusted) != (item in trusted) for item, was_trusted in holders.items())


def _list_trusted_by_decision(db: sqlite3.Connection, own_replica: str) -> frozenset[str]:
    """Return the trusted devices, without the former logs, whose ends are known only by folding."""
    ranges = read_trusted_ranges(db, own_replica)
    return ranges.active | ranges.whole.difference(read_former_ends(db))


def is_unverified_copy(db: sqlite3.Connection, entry_id: str) -> bool:
    """Return whether the entry with this id is only what an untrusted device says it was."""
    query = "SELECT 1 FROM unverified_copy WHERE id = ?"
    return db.execute(query, (entry_id,)).fetchone() is not None
