"""The live buffer: other replicas' log lines that arrived before git delivered their segments.

Each space has one SQLite file, `heard/<space>.db`, which the sync daemon writes (live_ingest.py)
and every process reads. For each log it holds one contiguous range of lines, starting where the log
is verified in git, and the signatures of the heads in that range. The file is disposable, because
every line arrives again through git or can be requested from its writer. If it is corrupt or was
rolled back by a power failure, readers find nothing in it and the daemon recreates it.

    verified in git (the journal's `tip` table)       live buffer
    1 ...................................... base     base + 1 .......... end
                                                      (always signed at the end)
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Protocol

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.clock import SEGMENT_BYTES_MAX, SEGMENT_ENTRIES_MAX
from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.sqlite import (
    DamagedFileError,
    DisposableDatabase,
    Transaction,
    make_schema_initializer,
    open_connection,
    translate_sqlite_error,
)
from waggle.core.log.format.chain import Head, Link, parse_lines_until_invalid
from waggle.core.log.format.entry import Id
from waggle.core.log.journal.journal import Journal, Tip

if TYPE_CHECKING:
    from waggle.core.log.format.signed_lines import SignedHead, SignedLines
    from waggle.core.log.storage.tips import LogKey

MESSAGE_BYTES_MAX = SEGMENT_BYTES_MAX
"""The maximum size of the lines in one message, including newlines."""
SCHEMA_VERSION = 1
SCHEMA = (
    """CREATE TABLE run(replica TEXT PRIMARY KEY, base INTEGER, seq INTEGER, id TEXT, at INTEGER,
    key BLOB, bytes INTEGER, turn INTEGER) WITHOUT ROWID""",
    """CREATE TABLE line(replica TEXT, seq INTEGER, id TEXT, line BLOB, signature BLOB,
    PRIMARY KEY(replica, seq)) WITHOUT ROWID""",
    """CREATE TABLE ahead(replica TEXT, seq INTEGER, id TEXT, signature BLOB,
    PRIMARY KEY(replica, seq)) WITHOUT ROWID""",
)
"""The tables of the live buffer.

`run` has the buffered range of each log, its writer's public key and when it was last updated
(`turn` counts messages). `line` has a signature wherever there is a signed head. `ahead` has the
signed heads beyond the end of the range, which the log must later pass through.
"""


class LiveBuffer:
    """Read access to the live buffer of one space. Use from one thread at a time, then close.

    Until a sync daemon has received something, each call costs only a failed `stat`.
    """

    def __init__(self, store_dir: str, space: str) -> None:
        self.space = space
        self.path = local_files.LIVE_BUFFER.get_path(store_dir, space)
        self._db: sqlite3.Connection | None = None
        self._inode = 0
        self._open_count = 0

    def close(self) -> None:
        """Close the file if it is open. The next call reopens it."""
        if self._db is not None:
            self._db.close()
            self._db = None

    def get_change_token(self) -> tuple[int, int]:
        """Return a value that changes whenever lines are added or removed, or (0, 0) if no file.

        Later reads use the same file that this call found.
        """
        self._close_if_replaced()
        rows = self._query_rows("PRAGMA data_version", (), tuple[int])
        if self._db is None or not rows:
            return 0, 0
        # data_version counts other connections' writes and total_changes this one's; both only
        # grow.
        return self._open_count, rows[0][0] + self._db.total_changes

    def get_heads(self) -> dict[str, Head]:
        """Return the head of the buffered lines of each log, by replica."""
        query = "SELECT replica, seq, id, at FROM run WHERE seq > base"
        rows = self._query_rows(query, (), tuple[str, int, str, int])
        return {
            replica: Head(seq, entry_id, timestamp) for replica, seq, entry_id, timestamp in rows
        }

    def has_entry(self, replica: str, head: Head) -> bool:
        """Return whether the entry at `head` is in the buffer."""
        query = "SELECT 1 FROM line WHERE replica=? AND seq=? AND id=?"
        return bool(self._query_rows(query, (replica, head.seq, head.id), tuple[int]))

    def read_links(self, replica: str, after: Head, limit: int = -1) -> list[Link]:
        """Return up to `limit` entries that follow `after`, verifying them again.

        Return none if the buffered range starts later (git has delivered more since the caller
        checked), ends earlier, or belongs to a different history than `after`.
        """
        query = "SELECT seq, id, line FROM line WHERE replica=? AND seq>? ORDER BY seq LIMIT ?"
        rows = self._query_rows(query, (replica, after.seq, limit), tuple[int, str, bytes])
        links, _ = parse_lines_until_invalid(after, [line for _, _, line in rows])
        count = 0
        for link, row in zip(links, rows, strict=False):
            if (link.seq, link.id) != row[:2]:
                break
            count += 1
        return links[:count]

    def get_signed_lines(
        self,
        replica: str,
        after: int,
        limit: int = SEGMENT_ENTRIES_MAX,
        bytes_max: int = MESSAGE_BYTES_MAX,
    ) -> SignedLines | None:
        """Return the lines after the seq `after`, ending at a signed head, to answer a peer.

        The result has at most `limit` lines and `bytes_max` bytes including newlines. Return None
        if no signed range fits; the peer then gets the lines from git, another daemon or the
        writer.
        """
        from waggle.core.log.format.signed_lines import SignedHead, SignedLines

        query = (
            "SELECT line.seq, line.id, line, signature, key FROM run JOIN line USING(replica)"
            " WHERE replica=?1 AND line.seq>?2 AND line.seq<=(SELECT max(seq) FROM (SELECT seq,"
            " sum(length(line) + 1) OVER (ORDER BY seq) AS size FROM line WHERE replica=?1"
            " AND seq>?2 ORDER BY seq LIMIT ?3) WHERE size<=?4) ORDER BY line.seq"
        )
        values = (
            replica,
            after,
            min(limit, SEGMENT_ENTRIES_MAX),
            min(bytes_max, MESSAGE_BYTES_MAX),
        )
        rows = self._query_rows(query, values, tuple[int, str, bytes, bytes | None, bytes])
        count = 0
        for position, (_, _, _, signature, _) in enumerate(rows, 1):
            if signature is not None:
                count = position
        if not count or rows[0][0] != after + 1:
            return None
        seq, entry_id, _, signature, key = rows[count - 1]
        head = SignedHead(
            space=self.space, replica=replica, seq=seq, hash=entry_id, key=key,
            signature=signature or b"",
        )  # fmt: skip
        return SignedLines(head=head, first=after + 1, lines=tuple(row[2] for row in rows[:count]))

    def _close_if_replaced(self) -> None:
        """Close the file if the sync daemon has replaced it or it was deleted.

        Comparing inodes is reliable, because an open file's inode cannot be reused.
        """
        try:
            is_same_file = self._db is None or os.stat(self.path).st_ino == self._inode
        except OSError:
            is_same_file = False
        if not is_same_file:
            self.close()

    def _query_rows[T](self, query: str, values: tuple[object, ...], row_type: type[T]) -> list[T]:
        """Return a query's rows as `row_type`, or no rows if the file is missing or corrupt."""
        try:
            db = self._db or self._open()
            if db is None:
                return []
            rows: list[Any] = db.execute(query, values).fetchall()
            return msgspec.convert(rows, prepare_type(list[row_type]))  # type: ignore[valid-type]
        except sqlite3.ProgrammingError:
            raise  # a bug in the caller, such as use from another thread
        except sqlite3.DatabaseError, msgspec.ValidationError, UnicodeDecodeError:
            # The file is corrupt or still being created. Git delivers the same lines, and the sync
            # daemon, its only writer, recreates it.
            self.close()
            return []

    def _open(self) -> sqlite3.Connection | None:
        """Open the file read-only. Return None if it is missing or has another schema version."""
        try:
            inode = os.stat(self.path).st_ino
        except OSError:
            return None  # nothing was ever received, or this user cannot read it
        from urllib.parse import quote  # imported lazily: most stores have no live buffer

        # Open read-only, because the last writable connection to close deletes the write-ahead log
        # by name, and by then that name may belong to a new file.
        db = self._db = open_connection(
            f"file:{quote(os.fsencode(self.path))}?mode=ro",
            uri=True,
            isolation_level=None,
            check_same_thread=False,
        )
        if db.execute("PRAGMA user_version").fetchone() != (SCHEMA_VERSION,):
            self.close()
            return None
        self._inode = inode
        self._open_count += 1
        return db


# --- writing -------------------------------------------------------------------------------------
# Only the sync daemon writes. It repairs any damage by recreating the file.

TOTAL_BYTES_MAX = 256 * 1024 * 1024
"""The size limit for all logs. Above it whole logs are evicted, unknown and idle ones first."""
UNKNOWN_LOGS_MAX = 256
"""The most buffered logs that are not in git yet. Anyone can create any number of them."""
PENDING_HEADS_MAX = 8
"""The most signed heads stored beyond a log's end. The lowest are kept, as they come first."""
CHECKPOINT_PAGES = 4096
"""The size at which the write-ahead log is checkpointed, which takes two fsyncs."""
WAL_BYTES_MAX = 16 * 1024 * 1024
"""The size to which the write-ahead log is truncated after it has grown."""


class LineRange(Struct, frozen=True, array_like=True):
    """The buffered lines of a log: those after the seq `base`, up to and including `seq`."""

    base: int
    seq: int
    id: Id
    """The chain hash at `seq`."""
    at: int | None
    """The timestamp of the entry at `seq`, or None if it must be read from its segment."""
    key: bytes
    """The writer's raw public key."""
    size: int
    """The number of bytes charged against the limits."""


class LogStateLike(Protocol):
    """The known state of a log, as implemented in log_state.py."""

    log: LogKey
    tip: Tip | None
    is_new: bool
    line_range: LineRange


def get_buffered_id(db: sqlite3.Connection, replica: str, seq: int) -> str:
    """Return the id of a buffered entry, or raise DamagedFileError if it is missing."""
    row = db.execute("SELECT id FROM line WHERE replica=? AND seq=?", (replica, seq)).fetchone()
    if row is None:
        raise DamagedFileError(f"entry {seq} of {replica[:12]} is missing")
    return msgspec.convert(row[0], str)


def iter_buffered_lines(
    db: sqlite3.Connection, replica: str, seq: int
) -> Iterator[tuple[int, str, bytes, bytes | None]]:
    """Yield `(seq, id, line, signature)` for the buffered lines of a log, starting at `seq`."""
    query = "SELECT seq, id, line, signature FROM line WHERE replica=? AND seq>=? ORDER BY seq"
    for row in db.execute(query, (replica, seq)):
        yield msgspec.convert(row, tuple[int, str, bytes, bytes | None])


def query_pending_heads(
    db: sqlite3.Connection, replica: str, first: int, last: int
) -> list[tuple[int, str, bytes]]:
    """Return `(seq, id, signature)` for a log's stored heads from `first` to `last`."""
    query = (
        "SELECT seq, id, signature FROM ahead WHERE replica=? AND seq BETWEEN ? AND ? ORDER BY seq"
    )
    rows = db.execute(query, (replica, first, last)).fetchall()
    return msgspec.convert(rows, list[tuple[int, str, bytes]])


class LiveBufferWriter(LiveBuffer):
    """Write access to the live buffer of one space, for its single writer process."""

    def __init__(self, store_dir: str, space: str, journal: Journal) -> None:
        super().__init__(store_dir, space)
        self.journal = journal
        self._file = DisposableDatabase(
            self.path,
            make_schema_initializer(SCHEMA, SCHEMA_VERSION),
            "synchronous=NORMAL",
            f"wal_autocheckpoint={CHECKPOINT_PAGES}",
            f"journal_size_limit={WAL_BYTES_MAX}",
            use_wal=True,
        )

    # --- the file --------------------------------------------------------------------------

    def _open(self) -> sqlite3.Connection:
        self._db = self._file.open()
        self._inode = os.stat(self.path).st_ino
        self._open_count += 1
        return self._db

    def _try_transaction[T](self, transaction: Transaction[T]) -> T:
        with self._file.translate_errors():
            self._close_if_replaced()
            with self._db or self._open() as db:  # commits, or rolls back on any error
                db.execute("BEGIN IMMEDIATE")
                return transaction(db)

    def run_transaction[T](self, transaction: Transaction[T]) -> T:
        """Run a write transaction. If the file is corrupt, recreate it and run that again.

        Like the journal, this may raise `environment` or `busy`.
        """
        try:
            return self._try_transaction(transaction)
        except DamagedFileError:
            self.close()  # Windows cannot delete an open file
            self._file.delete()
        try:
            return self._try_transaction(transaction)
        except DamagedFileError as error:
            raise WaggleError(
                "damaged",
                f"waggle recreated its temporary database {self.path} because it was corrupt, but "
                f"it is corrupt again: {error}",
                "Check the disk, which may be failing. No data is lost without this file.",
            ) from error

    # --- one log, within a transaction -----------------------------------------------------

    def get_range(self, db: sqlite3.Connection, replica: str) -> LineRange | None:
        """Return the buffered range of a log, or None."""
        query = "SELECT base, seq, id, at, key, bytes FROM run WHERE replica=?"
        row = db.execute(query, (replica,)).fetchone()
        if row is None:
            return None
        return msgspec.convert(row, prepare_type(LineRange))

    def save_range(
        self, db: sqlite3.Connection, state: LogStateLike, line_range: LineRange
    ) -> None:
        """Store the new buffered range of a log."""
        if state.is_new and state.tip is None:
            self._evict_unknown_logs(db)
        (turn,) = db.execute("SELECT coalesce(max(turn), 0) FROM run").fetchone()
        row = (
            state.log[1],
            line_range.base,
            line_range.seq,
            line_range.id,
            line_range.at,
            line_range.key,
            line_range.size,
            turn + 1,
        )
        db.execute("INSERT OR REPLACE INTO run VALUES(?,?,?,?,?,?,?,?)", row)

    def insert_lines(self, db: sqlite3.Connection, head: SignedHead, links: Sequence[Link]) -> None:
        """Store lines that end at a signed head."""
        signatures = {head.seq: head.signature}
        db.executemany(
            "INSERT INTO line VALUES(?,?,?,?,?)",
            (
                (head.replica, link.seq, link.id, link.line, signatures.get(link.seq))
                for link in links
            ),
        )
        db.execute("DELETE FROM ahead WHERE replica=? AND seq<=?", (head.replica, head.seq))

    def trim_through(self, db: sqlite3.Connection, replica: str, seq: int) -> tuple[int, int, int]:
        """Drop a log's rows up to `seq`. Return the remaining line count, bytes and head count."""
        for table in ("line", "ahead"):
            db.execute((f"DELETE FROM {table} WHERE replica=? AND seq<=?"), (replica, seq))  # noqa: S608 - constant table names
        query = "SELECT count(*), coalesce(sum(length(line)), 0) FROM line WHERE replica=?"
        count, size = db.execute(query, (replica,)).fetchone()
        query = "SELECT count(*) FROM ahead WHERE replica=?"
        return count, size, db.execute(query, (replica,)).fetchone()[0]

    def delete_log(self, db: sqlite3.Connection, replica: str) -> None:
        """Delete everything that is buffered for a log."""
        for table in ("line", "ahead", "run"):
            db.execute(f"DELETE FROM {table} WHERE replica=?", (replica,))  # noqa: S608 - constant table names

    def save_pending_head(
        self, db: sqlite3.Connection, state: LogStateLike, head: SignedHead
    ) -> None:
        """Store a signed head that is beyond the end of the buffered range."""
        row = (head.replica, head.seq, head.hash, head.signature)
        if db.execute("INSERT OR IGNORE INTO ahead VALUES(?,?,?,?)", row).rowcount:
            db.execute(
                "DELETE FROM ahead WHERE replica=?1 AND seq NOT IN"
                " (SELECT seq FROM ahead WHERE replica=?1 ORDER BY seq LIMIT ?2)",
                (head.replica, PENDING_HEADS_MAX),
            )
        self.save_range(db, state, msgspec.structs.replace(state.line_range, key=head.key))

    # --- limits ----------------------------------------------------------------------------------

    def evict_to_fit(self, db: sqlite3.Connection, state: LogStateLike, size: int) -> None:
        """Evict other logs until `size` more bytes fit."""
        if self._count_bytes(db) + size <= TOTAL_BYTES_MAX:
            return
        rows = db.execute(
            "SELECT replica FROM run WHERE replica<>? AND bytes>0 ORDER BY turn", (state.log[1],)
        ).fetchall()
        in_git = self._get_replicas_in_git()
        for (replica,) in sorted(rows, key=lambda row: row[0] in in_git):
            self.delete_log(db, replica)
            if self._count_bytes(db) + size <= TOTAL_BYTES_MAX:
                return

    def _evict_unknown_logs(self, db: sqlite3.Connection) -> None:
        """Make room for one more log that is not in git."""
        rows = db.execute("SELECT replica FROM run ORDER BY turn").fetchall()
        in_git = self._get_replicas_in_git()
        unknown_replicas = [replica for (replica,) in rows if replica not in in_git]
        excess = max(0, len(unknown_replicas) + 1 - UNKNOWN_LOGS_MAX)
        for replica in unknown_replicas[:excess]:
            self.delete_log(db, replica)

    def _get_replicas_in_git(self) -> set[str]:
        try:
            return set(self.journal.get_all_tips(self.space))
        except sqlite3.Error as error:
            raise translate_sqlite_error(error, self.journal.path) from error

    def _count_bytes(self, db: sqlite3.Connection) -> int:
        return int(db.execute("SELECT total(bytes) FROM run").fetchone()[0])
