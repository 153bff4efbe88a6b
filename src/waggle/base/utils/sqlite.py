"""SQLite connections, disposable databases, and inter-process locks built on SQLite."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import lru_cache, wraps
from typing import Any

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files

type Transaction[T] = Callable[[sqlite3.Connection], T]
"""A function that runs in one transaction and raises DamagedFileError or
msgspec.ValidationError for malformed rows.
"""


# --- connections and error translation -----------------------------------------------------------

BUSY_TIMEOUT_MS = 60_000
"""How long a writer waits for another writer."""
CACHED_STATEMENTS = 256
"""The number of prepared statements cached per connection."""


_connection_opener: Callable[..., sqlite3.Connection] | None = None


def set_connection_opener(opener: Callable[..., sqlite3.Connection]) -> None:
    """Make `open_connection` delegate to `opener`. The Python API uses this to survive forks."""
    global _connection_opener  # noqa: PLW0603 - SQLite's locks are a property of the whole process
    _connection_opener = opener


def open_connection(database: str, *, is_lock: bool = False, **options: Any) -> sqlite3.Connection:  # noqa: ANN401
    """Open a connection like `sqlite3.connect`, which no other module may call.

    `is_lock` declares that its transactions write nothing and may last indefinitely.
    """
    if _connection_opener is not None:
        return _connection_opener(database, is_lock=is_lock, **options)
    db: sqlite3.Connection = sqlite3.connect(database, **options)  # noqa: TID251
    return db


def _get_sqlite_error_name(error: BaseException | None) -> str:
    """Return SQLite's name for `error`, or "" if the error did not come from SQLite."""
    return getattr(error, "sqlite_errorname", "") or ""


def translate_sqlite_error(
    error: sqlite3.Error, path: str, *, committing: bool = False
) -> WaggleError:
    """Convert an SQLite error into a WaggleError with a safe next step.

    Only a failed commit (`committing`) leaves it uncertain whether anything was appended.
    """
    name = _get_sqlite_error_name(error)
    database = f"waggle's database {os.path.basename(path)}"
    if name == "SQLITE_FULL":
        return WaggleError(
            "environment",
            f"nothing was recorded, because {database} cannot grow: {error}",
            "Free some disk space and run the command again. What was recorded earlier is intact.",
        )
    if name.startswith("SQLITE_IOERR") and not committing:
        return WaggleError(
            "environment",
            f"nothing was recorded, because {database} could not be read or written: {error} "
            f"({name})",
            "Check whether the disk is full or failing, then run the command again.",
        )
    if name.startswith("SQLITE_IOERR"):
        return WaggleError(
            "in_doubt",
            f"the disk failed while {database} was being saved: {error}",
            "Check the disk, then run `waggle log` to see whether your change was recorded. If "
            "you gave a --key, you can safely repeat the command with the same one.",
        )
    if name.startswith(("SQLITE_BUSY", "SQLITE_LOCKED")):
        return WaggleError(
            "busy",
            f"nothing was recorded, because another process is using {database}: {error}",
            "Run the command again when the other process has finished.",
        )
    if name.startswith(("SQLITE_READONLY", "SQLITE_CANTOPEN", "SQLITE_PERM")):
        problem = f"waggle cannot write to its database {path}: {error}"
        next_step = "Make the directory writable for this user, or work in your own clone."
        if _belongs_to_other_user(path):
            problem = f"{os.path.dirname(path)} belongs to another user"
            next_step = (
                "Users cannot share one clone for waggle. Work in your own (`git clone`, then "
                "`waggle init`), and exchange work with `waggle sync`."
            )
        return WaggleError("environment", f"nothing was recorded, because {problem}", next_step)
    return WaggleError(
        "damaged",
        f"waggle cannot use its database {path}, which seems to be damaged: {error}",
        "Run `waggle doctor`. Do not delete the file, because it may contain recent work that is "
        "not saved in git yet.",
    )


def _belongs_to_other_user(path: str) -> bool:
    return hasattr(os, "geteuid") and os.path.exists(path) and os.stat(path).st_uid != os.geteuid()


WAL_SWITCH_ATTEMPTS_MAX = 100
"""How many other writers the switch to write-ahead log mode waits for, one after another."""


def _enable_wal(db: sqlite3.Connection) -> bool:
    """Switch `db` to write-ahead log mode, and return whether it is in that mode now.

    The switch upgrades a read lock, so SQLite fails immediately instead of waiting for another
    writer, such as a process that is creating the same file. An empty transaction does wait.
    """
    for _ in range(WAL_SWITCH_ATTEMPTS_MAX):
        try:
            return _request_wal(db)
        except sqlite3.OperationalError as error:
            if not _get_sqlite_error_name(error).startswith("SQLITE_BUSY"):
                raise
        db.execute("BEGIN EXCLUSIVE")
        db.execute("ROLLBACK")
    return _request_wal(db)


def _request_wal(db: sqlite3.Connection) -> bool:
    mode: str = db.execute("PRAGMA journal_mode=WAL").fetchone()[0]
    return mode == "wal"


# A connection is used by one thread at a time, but a program using the Python API may pass an open
# space between threads (api/space.py), so SQLite's same-thread check is disabled.


def make_commits_durable(db: sqlite3.Connection) -> None:
    """Make every commit survive a power failure.

    `fullfsync` takes effect only on macOS, where SQLite falls back to fsync if it is refused.
    """
    db.execute("PRAGMA synchronous=FULL")
    db.execute("PRAGMA fullfsync=ON")


def connect_database(path: str) -> sqlite3.Connection:
    """Open a persistent SQLite database in write-ahead log mode."""
    try:
        db = open_connection(
            path,
            isolation_level=None,
            timeout=BUSY_TIMEOUT_MS / 1000,
            cached_statements=CACHED_STATEMENTS,
            check_same_thread=False,
        )
    except sqlite3.Error as error:
        raise translate_sqlite_error(error, path) from error
    try:
        if not _enable_wal(db):
            raise WaggleError(
                "environment",
                f"waggle cannot safely keep its database at {path}, because SQLite cannot use a "
                "write-ahead log there",
                "Keep the repository on a local disk; SQLite is not safe on network file systems.",
            )
    except sqlite3.Error as error:
        db.close()
        raise translate_sqlite_error(error, path) from error
    except UnicodeDecodeError as error:
        # SQLite quotes a corrupt schema in its error message, which Python then fails to decode.
        db.close()
        raise translate_sqlite_error(
            sqlite3.DatabaseError("its schema is not valid text"), path
        ) from error
    return db


@contextmanager
def open_transaction(
    db: sqlite3.Connection, path: str, *, is_journal: bool = False
) -> Iterator[None]:
    """Run the block in a write transaction on the file at `path`, and roll back on any error.

    Only the journal's failed commit is reported as `in_doubt`, because it may have appended.
    """
    committing = False
    try:
        db.execute("BEGIN IMMEDIATE")
        try:
            yield
            committing = is_journal
            db.execute("COMMIT")
        finally:
            _roll_back(db)
    except sqlite3.Error as error:
        raise translate_sqlite_error(error, path, committing=committing) from error


def read_data_version(db: sqlite3.Connection) -> int:
    """Return a number that changes when `db` sees what another connection has committed."""
    return query_int(db, "PRAGMA data_version")


def begin_reading(db: sqlite3.Connection) -> int:
    """Let `db` keep seeing the database's present state, and return its `read_data_version`.

    If `db` is in a transaction already, that state is the transaction's.
    """
    if not db.in_transaction:
        db.execute("BEGIN")
    return read_data_version(db)  # the first read fixes the state


def _roll_back(db: sqlite3.Connection) -> None:
    if db.in_transaction:  # some errors end it
        db.execute("ROLLBACK")


@contextmanager
def open_cache_transaction(db: sqlite3.Connection, path: str) -> Iterator[None]:
    """Like `open_transaction`, but `db` may be reading, and then goes on reading afterwards.

    A reader cannot write once another connection has. It then keeps its state, and gets `busy`.
    """
    if not db.in_transaction:
        with open_transaction(db, path):
            yield
        return
    changes_before = db.total_changes
    try:
        try:
            yield
            if db.total_changes != changes_before:
                db.execute("COMMIT")
        except BaseException:
            if db.total_changes != changes_before:
                _roll_back(db)
            raise
        finally:
            begin_reading(db)
    except sqlite3.Error as error:
        raise translate_sqlite_error(error, path) from error


COPY_ATTEMPTS_MAX = 100
COPY_RETRY_DELAY_S = 0.05
"""The delay between attempts to copy a database that another process has locked."""


def query_int(db: sqlite3.Connection, query: str, *parameters: object) -> int:
    """Return the integer that `query` selects, or 0 if it is NULL or there is no row."""
    row = db.execute(query, parameters).fetchone()
    return int(row[0] or 0) if row else 0


def is_unwritable_error(error: WaggleError) -> bool:
    """Return whether SQLite failed because it could not write, which it does even for reads."""
    return _get_sqlite_error_name(error.__cause__).startswith(
        ("SQLITE_FULL", "SQLITE_IOERR", "SQLITE_CANTOPEN")
    )


def load_in_memory_copy(path: str) -> sqlite3.Connection:
    """Return an in-memory copy of an SQLite file, or an empty database if the file is missing."""
    try:
        return _load_in_memory_copy(path)
    except sqlite3.Error as error:
        raise translate_sqlite_error(error, path) from error


def _load_in_memory_copy(path: str) -> sqlite3.Connection:
    db = open_connection(":memory:", isolation_level=None)
    if os.path.exists(path):
        try:
            _backup_database(path, db, "NORMAL")
        except sqlite3.OperationalError:
            # A full disk has no room for SQLite's shared-memory file. No other process has the
            # database open in that case, and exclusive mode keeps the locks in memory.
            _backup_database(path, db, "EXCLUSIVE")
    return db


def _backup_database(path: str, db: sqlite3.Connection, locking_mode: str) -> None:
    from urllib.parse import quote  # rarely needed and slow to import

    # A read-only database that was closed cleanly cannot be locked and needs no lock.
    is_immutable = not (os.access(path, os.W_OK) or os.path.exists(f"{path}-wal"))
    uri = f"file:{quote(path)}?immutable={int(is_immutable)}"
    attempts = 0

    def count_attempt(_status: int, _remaining: int, _pages: int) -> None:
        """Raise `busy` after too many attempts, because SQLite would retry forever."""
        nonlocal attempts
        attempts += 1
        if attempts > COPY_ATTEMPTS_MAX:
            message = (
                f"waggle cannot use its database {path}, because it is locked by another process"
            )
            raise WaggleError(
                "busy", message, "Run the command again when that process has finished."
            )

    with closing(open_connection(uri, uri=True, timeout=0)) as source:
        source.execute(f"PRAGMA locking_mode={locking_mode}")
        source.backup(db, progress=count_attempt, sleep=COPY_RETRY_DELAY_S)


# --- inter-process locks -------------------------------------------------------------------------


LOCK_ATTEMPT_MS = 100
"""The longest wait for a lock inside SQLite, where a waiting thread would delay a fork."""


@contextmanager
def hold_lock(store_dir: str, name: str, wait_ms: int = BUSY_TIMEOUT_MS) -> Iterator[None]:
    """Hold the store's lock `name`, or raise `busy` after waiting `wait_ms` milliseconds.

    The lock is an exclusive transaction on a tiny file, so it is released if its holder dies.
    """
    path = local_files.LOCKS.get_path(store_dir, name)
    try:
        timeout_s = min(wait_ms, LOCK_ATTEMPT_MS) / 1000
        db = open_connection(path, is_lock=True, isolation_level=None, timeout=timeout_s)
    except sqlite3.Error as error:
        raise translate_sqlite_error(error, path) from error
    try:
        while not db.in_transaction:
            try:
                db.execute("BEGIN EXCLUSIVE")
            except sqlite3.OperationalError as error:
                if "locked" not in str(error):
                    raise translate_sqlite_error(error, path) from error
                wait_ms -= LOCK_ATTEMPT_MS
                if wait_ms <= 0:
                    raise WaggleError(
                        "busy",
                        f"waggle cannot use its database {path}, because it is locked by another "
                        "process",
                        "Wait for it to finish, or stop the process that `waggle doctor` reports.",
                    ) from error
        yield
    finally:
        db.close()


# --- disposable databases ------------------------------------------------------------------------

NON_CORRUPTION_ERRORS = (
    "SQLITE_BUSY",
    "SQLITE_LOCKED",
    "SQLITE_FULL",
    "SQLITE_IOERR",
    "SQLITE_CANTOPEN",
    "SQLITE_READONLY",
    "SQLITE_PERM",
    "SQLITE_NOMEM",
)
"""SQLite error names that do not indicate a corrupt file."""


class DamagedFileError(Exception):
    """The database is corrupt or has an unexpected schema."""


def make_schema_initializer(
    schema: Sequence[str], version: int
) -> Callable[[sqlite3.Connection], None]:
    """Return a function that creates the tables in `schema` if the database is empty.

    Increase `version` whenever the schema changes. A database with another version is treated as
    corrupt.
    """

    def initialize_schema(db: sqlite3.Connection) -> None:
        if db.execute("PRAGMA user_version").fetchone() == (version,):
            return
        db.execute("BEGIN IMMEDIATE")
        if db.execute("PRAGMA user_version").fetchone() != (version,):
            if db.execute("SELECT 1 FROM sqlite_master").fetchone():
                raise DamagedFileError("the schema belongs to another version")
            for statement in (*schema, f"PRAGMA user_version={version}"):
                db.execute(statement)
        db.execute("COMMIT")

    return initialize_schema


class DisposableDatabase:
    """An SQLite database that is safe to lose and is recreated when it is corrupt.

    Use `open` for a long-lived connection. `read` and `write` open the file for a single
    transaction and work from any thread or process, so nobody keeps using a file that has been
    replaced.
    """

    def __init__(
        self,
        path: str,
        initialize: Callable[[sqlite3.Connection], None],
        *pragmas: str,
        use_wal: bool = False,
        wait_ms: int = BUSY_TIMEOUT_MS,
    ) -> None:
        """Describe the database at `path` without opening it.

        `initialize` creates the tables or raises DamagedFileError. `pragmas` are applied to every
        connection. `use_wal` selects write-ahead log mode. `wait_ms` is how long to wait for other
        processes before raising `busy`.
        """
        self.path = path
        self._initialize = initialize
        self._pragmas = pragmas
        self._use_wal = use_wal
        self._wait_ms = wait_ms

    def open(self, *, copy: bool = False) -> sqlite3.Connection:
        """Open the database, or an in-memory `copy` of it. May raise `environment` or `busy`."""
        return self._run_with_recovery(lambda: self._open(copy=copy))

    def read[T](self, transaction: Transaction[T], default: T) -> T:
        """Run a read-only transaction, or return `default` if the file does not exist yet."""
        return self._run_transaction(transaction, "BEGIN") if os.path.exists(self.path) else default

    def write[T](self, transaction: Transaction[T]) -> T:
        """Run a write transaction, possibly more than once. May raise `environment` or `busy`."""
        return self._run_transaction(transaction, "BEGIN IMMEDIATE")

    def _run_transaction[T](self, transaction: Transaction[T], begin_statement: str) -> T:
        def attempt() -> T:
            with closing(self._open()) as db:
                db.execute(begin_statement)
                result = transaction(db)
                db.execute("COMMIT")
                return result

        return self._run_with_recovery(attempt)

    def _run_with_recovery[T](self, attempt: Callable[[], T]) -> T:
        try:
            with self.translate_errors():
                return attempt()
        except DamagedFileError:
            directory, name = os.path.split(self.path)
            with hold_lock(directory, name, self._wait_ms):
                try:
                    with self.translate_errors():
                        return attempt()  # another process may have recreated it
                except DamagedFileError:
                    self.delete()
                    with self.translate_errors():
                        return attempt()

    def _open(self, *, copy: bool = False) -> sqlite3.Connection:
        if copy:
            db = _load_in_memory_copy(self.path)
        else:
            os.makedirs(os.path.dirname(self.path), exist_ok=True)
            db = open_connection(
                self.path,
                isolation_level=None,
                timeout=self._wait_ms / 1000,
                cached_statements=CACHED_STATEMENTS,
                check_same_thread=False,
            )
        try:
            if self._use_wal:
                _enable_wal(db)
            for pragma in self._pragmas:
                db.execute(f"PRAGMA {pragma}")
            self._initialize(db)
        except BaseException:
            db.close()
            raise
        return db

    @contextmanager
    def translate_errors(self) -> Iterator[None]:
        """Convert corruption into DamagedFileError and other failures into a WaggleError."""
        try:
            yield
        except sqlite3.ProgrammingError:
            raise  # a bug in waggle
        except sqlite3.Error as error:
            name = _get_sqlite_error_name(error)
            # A file that was deleted while it was being opened only needs another attempt.
            if name.startswith(NON_CORRUPTION_ERRORS) and name != "SQLITE_READONLY_DBMOVED":
                raise translate_sqlite_error(error, self.path) from error
            raise DamagedFileError(str(error)) from error
        except OSError as error:
            raise self._make_write_error(error) from error
        except (msgspec.ValidationError, msgspec.DecodeError, UnicodeDecodeError) as error:
            raise DamagedFileError(str(error)) from error

    def delete(self) -> None:
        """Delete the database, journals first so that they are never applied to a new file."""
        try:
            for suffix in ("-journal", "-wal", "-shm", ""):
                if os.path.exists(self.path + suffix):
                    os.remove(self.path + suffix)
        except OSError as error:
            raise self._make_write_error(error) from error

    def _make_write_error(self, error: OSError) -> WaggleError:
        return WaggleError(
            "environment",
            f"cannot write {self.path}: {error.strerror}",
            "Free some disk space or make the directory writable, then run the command again. "
            "Nothing in waggle's log is lost.",
        )


def delete_unused_database(path: str) -> None:
    """Delete a disposable database, or raise `busy` if any process has it open.

    In write-ahead log mode even an idle connection holds a shared lock, which its process's death
    releases. The mode can only be left with an exclusive lock.
    """

    def lock_exclusively(db: sqlite3.Connection) -> None:
        db.execute("BEGIN EXCLUSIVE")

    # Outside that mode, SQLite refuses to write through a descriptor of the deleted file.
    pragmas = ("locking_mode=EXCLUSIVE", "journal_mode=MEMORY")
    database = DisposableDatabase(path, lock_exclusively, *pragmas, wait_ms=0)
    with closing(database.open()):
        database.delete()


def cache_until_write[T](
    load: Callable[[sqlite3.Connection], T],
) -> Callable[[sqlite3.Connection], T]:
    """Wrap `load` so that it runs once for each state of a database. Its result is shared."""

    @lru_cache(maxsize=4)
    def load_version(db: sqlite3.Connection, _version: tuple[int, int]) -> T:
        return load(db)

    @wraps(load)
    def get_current(db: sqlite3.Connection) -> T:
        if db.in_transaction:  # a rollback would not change the version
            return load(db)
        return load_version(db, (read_data_version(db), db.total_changes))

    return get_current
