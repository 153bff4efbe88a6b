"""Proofs that a log has two histories, stored in the journal so that they outlive the live buffer.

A fork between segments is proven by the commits in git (tips.py). Live messages can reveal a fork
before any segment does, or one that no segment ever will, and those proofs are stored here. A proof
is self-contained and can be checked without the log: the chain hash covers all earlier lines, so a
signed head and the lines before it also authenticate the hash at the start of those lines.

The table is created with the first proof, so journals stay compatible with older versions in both
directions.
"""

from __future__ import annotations

from functools import reduce
from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import compute_next_hash
from waggle.base.utils.parsing import prepare_type
from waggle.core.log.format.entry import Id, Oid
from waggle.core.log.format.signed_lines import Seq, SignedHead, verify_signed_head

if TYPE_CHECKING:
    import sqlite3

    from waggle.core.log.journal.journal import Journal
    from waggle.core.log.storage.tips import LogKey

PROOFS_MAX = 1024
"""The most proofs that are stored. Anyone can create logs, and they must not fill the disk."""
SIDE_LINES_BYTES_MAX = 64 * 1024
"""The size limit for the lines stored in one side of a proof."""
_SCHEMA = (
    "CREATE TABLE IF NOT EXISTS proof(space TEXT, replica TEXT, seq INTEGER NOT NULL,"
    " proof BLOB NOT NULL, PRIMARY KEY(space, replica)) WITHOUT ROWID"
)


class ForkSide(Struct, frozen=True, kw_only=True, array_like=True):
    """One history of a log: its chain hash at the proof's seq, and the evidence for it.

    Invariant: either `head` or `frame` is set.
    """

    id: Id
    head: SignedHead | None = None
    lines: tuple[bytes, ...] | None = ()
    """The lines after the proof's seq up to the head, or None if they were too large to store."""
    frame: Oid | None = None
    """The segment that contains the entry, if it is in git."""


class ForkProof(Struct, frozen=True, kw_only=True, array_like=True):
    """Two conflicting histories of one log, both signed by its writer.

    Invariant: the two sides have different ids.
    """

    seq: Seq
    sides: tuple[ForkSide, ForkSide]


def verify_proof(log: LogKey, proof: ForkProof) -> None:
    """Raise ValueError unless the signed sides of `proof` support its claim.

    A side that is in git was verified when the log's tip moved and is not read again.
    """
    if proof.sides[0].id == proof.sides[1].id:
        raise ValueError("its two sides are identical")
    for side in proof.sides:
        if side.head is None:
            continue
        verify_signed_head(side.head)
        if (side.head.space, side.head.replica) != log:
            raise ValueError("it belongs to another log")
        if side.lines is None:
            continue
        chain_hash = reduce(compute_next_hash, side.lines, side.id)
        if (proof.seq + len(side.lines), chain_hash) != (side.head.seq, side.head.hash):
            raise ValueError("its lines do not lead to the signed head")


def save_proof(journal: Journal, log: LogKey, proof: ForkProof) -> None:
    """Durably store `proof` unless the log has one or there is no room for it.

    When the table is full, proofs for logs that are not in git are evicted, since anyone can create
    any number of those. Errors are the same as for `Journal.transaction`.
    """
    first_side, second_side = map(_drop_oversized_lines, proof.sides)
    data = msgspec.msgpack.encode(ForkProof(seq=proof.seq, sides=(first_side, second_side)))
    with journal.transaction() as db:
        db.execute(_SCHEMA)
        if db.execute("SELECT 1 FROM proof WHERE space=? AND replica=?", log).fetchone():
            return
        (count,) = db.execute("SELECT count(*) FROM proof").fetchone()
        if count < PROOFS_MAX or _evict_unknown_log_proof(journal, db):
            db.execute("INSERT INTO proof VALUES(?,?,?,?)", (*log, proof.seq, data))


def _drop_oversized_lines(side: ForkSide) -> ForkSide:
    if side.lines is not None and sum(map(len, side.lines)) > SIDE_LINES_BYTES_MAX:
        return msgspec.structs.replace(side, lines=None)
    return side


def _evict_unknown_log_proof(journal: Journal, db: sqlite3.Connection) -> bool:
    """Delete the proof for one log that is not in git. Call this within a transaction."""
    in_git = {space: journal.get_all_tips(space) for space in journal.list_spaces()}
    for space, replica in db.execute("SELECT space, replica FROM proof").fetchall():
        if replica not in in_git.get(space, ()):
            db.execute("DELETE FROM proof WHERE space=? AND replica=?", (space, replica))
            return True
    return False


def get_fork_seqs_by_replica(journal: Journal, space: str) -> dict[str, int]:
    """Return the seq at which each provably forked log of `space` diverges, by replica."""
    query = "SELECT replica, seq FROM proof WHERE space=?"
    return dict(journal.query_extra_table("proof", query, (space,)))


def load_proof(journal: Journal, log: LogKey) -> ForkProof | None:
    """Return the fork proof for a log, or None. Raise `damaged` if it is unreadable."""
    rows = journal.query_extra_table(
        "proof", "SELECT proof FROM proof WHERE space=? AND replica=?", log
    )
    if not rows:
        return None
    try:
        return msgspec.msgpack.decode(rows[0][0], type=prepare_type(ForkProof))
    except msgspec.DecodeError as error:
        raise WaggleError(
            "damaged",
            f"waggle has recorded that device {log[1][:12]} wrote two conflicting histories, but "
            f"cannot read the stored proof of that: {error}",
            "Run `waggle doctor`. Entries that were already accepted are not affected.",
        ) from error
