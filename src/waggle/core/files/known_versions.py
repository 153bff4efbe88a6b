"""This device's record of which files are shared and which versions each of them had.

A writer's text is compared with these versions to find its base, so they are not disposable.
Without them, writing an old copy would delete what others have written since.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager

from msgspec import Struct

from waggle.base.utils import local_files
from waggle.base.utils.sqlite import (
    connect_database,
    make_commits_durable,
    open_transaction,
)
from waggle.core.files.textmerge.base_version import DAY_S, Reading, list_versions_since
from waggle.core.files.textmerge.merge import Text
from waggle.core.files.textmerge.versions import FileVersion

HISTORY_CHARS_MAX = 16 * 1024 * 1024
"""The size limit for the version history of one file."""
HISTORY_VERSIONS_MIN = 20
"""How many versions of a file are kept however old they are, for an editor that stays open."""
REPORT_WINDOW_S = 3 * DAY_S
"""How long a doubtful change is reported, which is long enough for a weekend."""
NOTICES_MAX = 100
MERGE_CACHE_MAX = 50
_SCHEMA = """
CREATE TABLE item(path TEXT PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE held(n INTEGER PRIMARY KEY, path TEXT NOT NULL, at REAL NOT NULL, text BLOB,
  known INTEGER NOT NULL DEFAULT 1);
CREATE INDEX held_path ON held(path, n);
CREATE TABLE reading(n INTEGER PRIMARY KEY AUTOINCREMENT, path TEXT NOT NULL, at REAL NOT NULL,
  text BLOB, was_read INTEGER NOT NULL);
CREATE TABLE file(path TEXT PRIMARY KEY, text BLOB, changed REAL NOT NULL, waits TEXT NOT NULL)
  WITHOUT ROWID;
CREATE TABLE told(n INTEGER PRIMARY KEY, path TEXT NOT NULL, at REAL NOT NULL, words TEXT NOT NULL);
CREATE TABLE aside(name TEXT PRIMARY KEY, path TEXT NOT NULL, since REAL NOT NULL, text BLOB)
  WITHOUT ROWID;
CREATE TABLE folded(path TEXT, chain BLOB, text BLOB, PRIMARY KEY(path, chain));
"""
_VERSION = 4
_MIGRATION_FROM_V1 = "ALTER TABLE held ADD COLUMN known INTEGER NOT NULL DEFAULT 1"
_MIGRATION_FROM_V2 = """
ALTER TABLE held ADD COLUMN stamp TEXT NOT NULL DEFAULT '';
CREATE TABLE kept(path TEXT, line TEXT, at REAL NOT NULL, PRIMARY KEY(path, line));
"""
_MIGRATION_FROM_V3 = "CREATE TABLE location(path TEXT PRIMARY KEY, directory TEXT NOT NULL)"


class FileState(Struct, frozen=True):
    """A file as it was last read or written on this device."""

    text: Text
    changed_at: float
    """When it changed, in seconds since the epoch."""
    blocked_reason: str
    """Why the file is not being synchronized, or empty if it is."""


class ReplacedFile(Struct, frozen=True):
    """A file that a newer version replaced. A process that has it open may still write to it."""

    name: str
    path: str
    since: float
    text: Text


class FileNotice(Struct, frozen=True):
    """A message for the user about a shared file."""

    path: str
    timestamp: float
    message: str


def compress_text(text: Text) -> bytearray | None:
    """Compress a text for storage."""
    if text is None:
        return None
    return bytearray(zlib.compress(text.encode(), level=1))


def decompress_text(data: bytes | None) -> Text:
    """Decompress a stored text."""
    if data is None:
        return None
    return zlib.decompress(data).decode()


def _count_versions_to_keep(history: Sequence[FileVersion]) -> int:
    if not history:
        return 0
    recent = list_versions_since(history, history[-1].at - DAY_S)
    wanted = history[-max(len(recent), HISTORY_VERSIONS_MIN) :]
    size = 0
    for count, version in enumerate(reversed(wanted), 1):
        size += len(version.text or "")
        if size >= HISTORY_CHARS_MAX:
            return count
    return len(wanted)


class VersionStore:
    """An open `files.db`. Use it from one thread at a time."""

    def __init__(self, store_dir: str) -> None:
        self.path = local_files.FILE_VERSIONS.get_path(store_dir)
        self.db = connect_database(self.path)
        make_commits_durable(self.db)
        if self._read_schema_version() < _VERSION:
            with self.transaction():
                self._upgrade_schema()

    def _upgrade_schema(self) -> None:
        version = self._read_schema_version()
        if version >= _VERSION:
            return  # another process upgraded it before this one got the write lock
        script = _MIGRATION_FROM_V3
        if version < 3:
            script = f"{_MIGRATION_FROM_V2}{script}"
        if version == 0:
            script = f"{_SCHEMA}{script}"
        elif version == 1:
            script = f"{_MIGRATION_FROM_V1};\n{script}"
        for statement in script.split(";\n"):
            self.db.execute(statement)
        self.db.execute(f"PRAGMA user_version={_VERSION}")

    def _read_schema_version(self) -> int:
        return int(self.db.execute("PRAGMA user_version").fetchone()[0])

    def close(self) -> None:
        """Close the database."""
        self.db.close()

    def transaction(self) -> AbstractContextManager[None]:
        """Commit all writes in this context atomically and durably."""
        return open_transaction(self.db, self.path)

    # --- Shared paths ----------------------------------------------------------------------------

    def list_shared_paths(self) -> list[str]:
        """Return the files and directories shared here, relative to the working tree."""
        return [path for (path,) in self.db.execute("SELECT path FROM item ORDER BY path")]

    def add_shared_path(self, path: str) -> None:
        """Start sharing a file or directory."""
        self.db.execute("INSERT OR IGNORE INTO item VALUES(?)", (path,))

    def remove_shared_path(self, path: str) -> bool:
        """Stop sharing a path but keep its history. Return whether it was shared."""
        with self.transaction():
            self.db.execute("DELETE FROM location WHERE path=?", (path,))
            return self.db.execute("DELETE FROM item WHERE path=?", (path,)).rowcount > 0

    def load_locations(self) -> dict[str, str]:
        """Return the real directory of each shared path that is outside the working tree."""
        return dict(self.db.execute("SELECT path, directory FROM location"))

    def set_location(self, path: str, directory: str) -> None:
        """Keep the files of the shared directory `path` in `directory`."""
        self.db.execute("REPLACE INTO location VALUES(?,?)", (path, directory))

    # --- File versions ---------------------------------------------------------------------------

    def load_file_states(self) -> dict[str, FileState]:
        """Return the state of every file that was ever read or written on this device."""
        rows = self.db.execute("SELECT path, text, changed, waits FROM file")
        return {
            path: FileState(decompress_text(text), timestamp, blocked_reason)
            for path, text, timestamp, blocked_reason in rows
        }

    def save_file_state(
        self, path: str, text: Text, timestamp: float, blocked_reason: str = ""
    ) -> None:
        """Record a file's current content."""
        self.db.execute(
            "REPLACE INTO file VALUES(?,?,?,?)",
            (path, compress_text(text), timestamp, blocked_reason),
        )

    def load_history(self, path: str) -> list[FileVersion]:
        """Return the versions that a file has had, oldest first."""
        rows = self.db.execute(
            "SELECT at, text, known, stamp FROM held WHERE path=? ORDER BY n", (path,)
        )
        return [
            FileVersion(timestamp, decompress_text(text), bool(is_known), stamp)
            for timestamp, text, is_known, stamp in rows
        ]

    def load_last_text(self, path: str) -> Text:
        """Return the last text that a file had here, or None if its deletion has been saved."""
        row = self.db.execute(
            "SELECT text FROM held WHERE path=? ORDER BY n DESC LIMIT 1", (path,)
        ).fetchone()
        return decompress_text(row[0]) if row else None

    def update_history(
        self, path: str, before: Sequence[FileVersion], after: Sequence[FileVersion]
    ) -> list[FileVersion]:
        """Replace the stored history `before` with `after`, and return the versions kept.

        The versions that were current within the last day are kept, or fewer if they are large.
        """
        common_count = 0
        for old_version, new_version in zip(before, after, strict=False):
            if old_version is not new_version:
                break
            common_count += 1
        self._delete_versions(path, "LIMIT -1 OFFSET ?", common_count)
        rows = [
            (path, version.at, compress_text(version.text), version.was_seen, version.stamp)
            for version in after[common_count:]
        ]
        self.db.executemany(
            "INSERT INTO held(path, at, text, known, stamp) VALUES(?,?,?,?,?)", rows
        )
        expired_count = len(after) - _count_versions_to_keep(after)
        self._delete_versions(path, "LIMIT ?", expired_count)
        return list(after[expired_count:])

    def _delete_versions(self, path: str, limit_clause: str, count: int) -> None:
        selection = f"SELECT n FROM held WHERE path=? ORDER BY n {limit_clause}"  # noqa: S608 - a constant clause
        self.db.execute(f"DELETE FROM held WHERE n IN ({selection})", (path, count))  # noqa: S608

    def add_pending_disk_reading(self, path: str, reading: Reading) -> None:
        """Store a text that was read from disk until it is saved to the log."""
        self.db.execute(
            "INSERT INTO reading(path, at, text, was_read) VALUES(?,?,?,?)",
            (path, reading.at, compress_text(reading.text), reading.was_read),
        )

    def load_pending_disk_readings(self) -> dict[str, list[tuple[int, Reading]]]:
        """Return the readings that are not saved yet, by file, with their sequence numbers."""
        readings: dict[str, list[tuple[int, Reading]]] = {}
        rows = self.db.execute("SELECT n, path, at, text, was_read FROM reading ORDER BY n")
        for n, path, timestamp, text, was_read in rows:
            reading = Reading(timestamp, decompress_text(text), bool(was_read))
            readings.setdefault(path, []).append((n, reading))
        return readings

    def delete_saved_disk_readings(self, path: str, last_number: int) -> None:
        """Delete a file's readings up to `last_number`, which have been saved."""
        self.db.execute("DELETE FROM reading WHERE path=? AND n<=?", (path, last_number))

    def delete_disk_reading(self, number: int) -> None:
        """Delete one reading without saving it."""
        self.db.execute("DELETE FROM reading WHERE n=?", (number,))

    # --- Notices and replaced files --------------------------------------------------------------

    def add_notice(self, path: str, timestamp: float, message: str) -> None:
        """Record a notice for the user, replacing an identical earlier one."""
        self.db.execute("DELETE FROM told WHERE path=? AND words=?", (path, message))
        self.db.execute(
            "INSERT INTO told(path, at, words) VALUES(?,?,?)", (path, timestamp, message)
        )
        self.db.execute("DELETE FROM told WHERE n <= (SELECT max(n) FROM told) - ?", (NOTICES_MAX,))

    def list_notices(self) -> list[FileNotice]:
        """Return the notices, oldest first."""
        rows = self.db.execute("SELECT path, at, words FROM told ORDER BY n")
        return [FileNotice(*row) for row in rows]

    def add_kept_lines(self, path: str, timestamp: float, lines: Iterable[str]) -> None:
        """Record normalized lines that a write lacked, and that stayed for want of its stamp."""
        rows = [(path, line, timestamp) for line in lines]
        self.db.executemany("REPLACE INTO kept VALUES(?,?,?)", rows)
        self.db.execute("DELETE FROM kept WHERE at < ?", (timestamp - REPORT_WINDOW_S,))

    def list_kept_lines(self, since: float) -> dict[str, set[str]]:
        """Return, by file, the lines that `add_kept_lines` has recorded since the time `since`."""
        rows = self.db.execute("SELECT path, line FROM kept WHERE at>=? ORDER BY path", (since,))
        lines_by_path: dict[str, set[str]] = {}
        for path, line in rows:
            lines_by_path.setdefault(path, set()).add(line)
        return lines_by_path

    def save_replaced_file(self, replaced: ReplacedFile) -> None:
        """Record a file that was swapped out, or update its content."""
        row = (replaced.name, replaced.path, replaced.since, compress_text(replaced.text))
        self.db.execute("REPLACE INTO aside VALUES(?,?,?,?)", row)

    def list_replaced_files(self) -> list[ReplacedFile]:
        """Return the swapped-out files that are still watched for late writes."""
        rows = self.db.execute("SELECT name, path, since, text FROM aside ORDER BY name")
        return [
            ReplacedFile(name, path, since, decompress_text(text))
            for name, path, since, text in rows
        ]

    def forget_replaced_file(self, name: str) -> None:
        """Stop watching a swapped-out file."""
        self.db.execute("DELETE FROM aside WHERE name=?", (name,))

    # --- Merge cache (the only disposable part) --------------------------------------------------

    def load_merge_cache(self, path: str) -> dict[bytes, bytes]:
        """Return a file's compressed merge results, keyed by the hash of the saves applied."""
        return dict(self.db.execute("SELECT chain, text FROM folded WHERE path=?", (path,)))

    def cache_merged_text(self, path: str, prefix_hash: bytes, text: Text) -> None:
        """Cache the text that results from a prefix of a file's saves."""
        row = (path, bytearray(prefix_hash), compress_text(text))
        self.db.execute("INSERT OR IGNORE INTO folded VALUES(?,?,?)", row)
        self.db.execute(
            "DELETE FROM folded WHERE path=?1 AND rowid NOT IN"
            " (SELECT rowid FROM folded WHERE path=?1 ORDER BY rowid DESC LIMIT ?2)",
            (path, MERGE_CACHE_MAX),
        )
