"""SQLite connections that a forked process can discard without harming the database.

SQLite keeps a per-process table of open files and their POSIX locks. A child inherits the table
but not the locks, so while an inherited connection is open, new connections to the same file take
no locks either. Another process then deletes the write-ahead log that the child is writing to.
See https://sqlite.org/howtocorrupt.html, section 2.

The child therefore closes every inherited connection. Two precautions make that harmless:

- The fork waits until no thread is inside SQLite or in a transaction, so the child inherits no
  locked mutex and has nothing to roll back.
- The child first replaces its descriptors of the database files with read-only ones of /dev/null.
  Closing then cannot take the write lock, so it neither checkpoints nor deletes the write-ahead
  log, even if the parent has gone in the meantime.

Only the Python API uses these connections, because they add a little time to every statement.
"""

from __future__ import annotations

import os
import sqlite3
import threading
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from itertools import chain, islice
from typing import Any
from urllib.parse import unquote
from weakref import WeakSet

from waggle.base.errors import WaggleError
from waggle.base.utils.sqlite import BUSY_TIMEOUT_MS

TRANSACTION_WAIT_S = BUSY_TIMEOUT_MS / 1000 + 10
"""How long a fork waits for transactions, which may themselves be waiting for another process."""
PIPE_WAIT_S = 10.0
"""How long a fork waits for subprocesses whose pipes the child would keep open."""
POLL_INTERVAL_S = 0.001
PREFETCHED_ROWS = 2
"""Enough to finish a statement with one row. Reading further ahead could scan a whole table."""

FileId = tuple[int, int]
"""A file's device and inode."""


class _ConnectionTable:
    """The connections of this process, and the gate that keeps them idle during a fork."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.connections: WeakSet[ForkSafeConnection] = WeakSet()
        self.files: dict[int, FileId] = {}
        """The file of each open connection, by the connection's `id`."""
        self.busy: dict[int, int] = {}
        """The thread of each connection that is in a call or transaction, by the same key."""
        self.pipes: set[int] = set()
        """The keys in `busy` that stand for pipes to a subprocess instead."""
        self.awaits_pipes = True
        self.fork_lock = threading.Lock()
        self.forking_thread: int | None = None
        self.was_idle_at_fork = True
        self.is_unsafe = False
        """Whether this process has inherited a connection that it could not close."""

    def list_busy_threads(self) -> list[int]:
        """Return a thread for each thing that a fork is waiting for."""
        return [
            thread
            for key, thread in self.busy.copy().items()
            if key not in self.pipes or (self.awaits_pipes and thread != self.forking_thread)
        ]

    def mark_busy(self, key: int) -> None:
        """Mark something as busy, after any fork that is not waiting for this thread."""
        thread, was_busy = threading.get_ident(), key in self.busy
        self.busy[key] = thread  # mark before checking, because a fork does the reverse
        while (
            self.forking_thread not in (None, thread)
            and not was_busy
            and self.list_busy_threads().count(thread) == 1
        ):
            del self.busy[key]
            with self.fork_lock:
                self.busy[key] = thread


_table = _ConnectionTable()


def _gate(method: Callable[..., Any]) -> Any:  # noqa: ANN401 - it has the type of `method`
    """Wrap a method of a connection or cursor so that it never runs during a fork."""

    def call_between_forks(self: Any, *args: object, **options: object) -> object:  # noqa: ANN401
        db: ForkSafeConnection = self.connection
        if db.table is not _table and method.__name__ == "close":
            return None
        db.begin_call()
        try:
            return method(self, *args, **options)
        finally:
            db.call_depth -= 1
            db.mark_idle_if_done()

    return call_between_forks


class _ForkSafeCursor(sqlite3.Cursor):
    execute = _gate(sqlite3.Cursor.execute)
    executemany = _gate(sqlite3.Cursor.executemany)
    executescript = _gate(sqlite3.Cursor.executescript)
    fetchone = _gate(sqlite3.Cursor.fetchone)
    fetchmany = _gate(sqlite3.Cursor.fetchmany)
    fetchall = _gate(sqlite3.Cursor.fetchall)
    __next__ = _gate(sqlite3.Cursor.__next__)
    close = _gate(sqlite3.Cursor.close)

    def __del__(self) -> None:
        with suppress(sqlite3.ProgrammingError):  # the connection is already closed
            self.close()


class _StatementResult(chain[Any]):
    """What `execute` returns in place of a cursor. Most results need no further call of SQLite.

    Guarding a cursor's reads and its disposal costs more than a typical query does. It chains the
    rows that were read ahead, and the cursor if that may have more.
    """

    __slots__ = ("description", "first", "lastrowid", "rest", "rowcount")
    first: Iterator[Any]
    rest: sqlite3.Cursor | None
    description: object
    lastrowid: int | None
    rowcount: int

    def fetchone(self) -> object:
        return next(self, None)

    def fetchmany(self, size: int = 1) -> list[Any]:
        return list(islice(self, size))

    def fetchall(self) -> list[Any]:
        rows = list(self.first)
        return rows if self.rest is None else rows + self.rest.fetchall()

    def close(self) -> None:
        if self.rest is not None:
            self.rest.close()


class ForkSafeConnection(sqlite3.Connection):
    """A connection that is idle whenever the process forks, and is closed in the child."""

    is_closed = True
    is_lock = False
    """Whether its transaction is only a lock, which a fork need not wait for."""
    call_depth = 0
    _idle_cursor: sqlite3.Cursor | None = None

    def __init__(self, database: str, *args: Any, **options: Any) -> None:  # noqa: ANN401
        self.table = _table
        self.cursors: WeakSet[sqlite3.Cursor] = WeakSet()
        self._open(database, *args, **options)

    @property
    def connection(self) -> ForkSafeConnection:
        """This connection, under the name that a cursor has for it."""
        return self

    def begin_call(self) -> None:
        """Wait for any fork, and delay the next. The caller must lower `call_depth` again."""
        if self.table is not _table:
            raise WaggleError(
                "usage",
                "this object belongs to the process that this one was forked from",
                "Nothing was done. Get a new one from the space in this process.",
            )
        self.table.mark_busy(id(self))
        self.call_depth += 1

    def mark_idle_if_done(self) -> None:
        """Let a fork proceed, unless a call or a transaction is still running."""
        if not self.call_depth and (self.is_closed or self.is_lock or not self.in_transaction):
            self.table.busy.pop(id(self), None)

    @_gate
    def _open(self, database: str, *args: Any, **options: Any) -> None:  # noqa: ANN401
        super().__init__(database, *args, **options)
        self.is_closed = False
        self.table.connections.add(self)
        is_uri = options.get("uri")
        path = unquote(database.removeprefix("file:").partition("?")[0]) if is_uri else database
        if file_id := _get_file_id(path):
            self.table.files[id(self)] = file_id

    def _open_cursor(self) -> sqlite3.Cursor:
        cursor = super().cursor(_ForkSafeCursor)
        self.cursors.add(cursor)
        return cursor

    cursor = _gate(_open_cursor)

    def execute(self, sql: str, parameters: Any = (), /) -> Any:  # noqa: ANN401
        return self._run_statement(sqlite3.Cursor.execute, sql, parameters)

    def executemany(self, sql: str, parameters: Any, /) -> Any:  # noqa: ANN401
        return self._run_statement(sqlite3.Cursor.executemany, sql, parameters)

    def _run_statement(
        self, run: Callable[..., object], sql: str, parameters: object
    ) -> _StatementResult:
        self.begin_call()  # `_gate` would forward the arguments, which is slow
        try:
            cursor = self._idle_cursor or self._open_cursor()
            self._idle_cursor = None  # an SQL function or a finalizer may execute a statement too
            cursor.row_factory = self.row_factory
            run(cursor, sql, parameters)
            rows = sqlite3.Cursor.fetchmany(cursor, PREFETCHED_ROWS)
            first = iter(rows)
            if len(rows) == PREFETCHED_ROWS:
                result = _StatementResult(first, cursor)
                result.rest = cursor
            else:
                result = _StatementResult(first)
                result.rest = None
                self._idle_cursor = cursor
            result.first = first
            result.description = cursor.description
            result.lastrowid = cursor.lastrowid
            result.rowcount = cursor.rowcount
            return result
        finally:
            self.call_depth -= 1
            self.mark_idle_if_done()

    def executescript(self, script: str, /) -> sqlite3.Cursor:
        return self.cursor().executescript(script)  # type: ignore[no-any-return]

    backup = _gate(sqlite3.Connection.backup)
    commit = _gate(sqlite3.Connection.commit)
    rollback = _gate(sqlite3.Connection.rollback)
    __exit__ = _gate(sqlite3.Connection.__exit__)

    @_gate
    def close(self) -> None:
        self.close_ungated()

    def close_ungated(self) -> None:
        """Close the connection and its cursors, whose statements would keep the file open."""
        if self.is_closed:
            return
        for cursor in list(self.cursors):
            sqlite3.Cursor.close(cursor)
        self._idle_cursor = None
        super().close()
        self.is_closed = True
        self.table.files.pop(id(self), None)

    def __del__(self) -> None:
        if self.is_closed:
            return
        if self.table.pid == os.getpid():
            self.close()
        else:  # collected in a child before its descriptors were disarmed
            _leak_object(self)
            self.table.connections.add(self)


@cache
def _derive_class(factory: type) -> type[ForkSafeConnection]:
    if factory is sqlite3.Connection:
        return ForkSafeConnection
    return type(factory.__name__, (factory, ForkSafeConnection), {})


def open_fork_safe_connection(
    database: str,
    *,
    is_lock: bool,
    factory: type = sqlite3.Connection,
    **options: Any,  # noqa: ANN401 - passed on to sqlite3
) -> sqlite3.Connection:
    """Open a connection like `sqlite3.connect`. Raise `environment` if it could lose writes."""
    if _table.is_unsafe:
        raise WaggleError(
            "environment",
            "this process was forked while a connection to waggle's databases was in use",
            "Nothing was done. End transactions and close your own connections before forking, or "
            "start the process with `multiprocessing.get_context('spawn')`.",
        )
    db = _derive_class(factory)(database, **{**options, "check_same_thread": False})
    db.is_lock = is_lock
    return db


@contextmanager
def guard_pipes() -> Iterator[None]:
    """Delay forks while pipes to a subprocess are open; see `utils.process.defer_forks`.

    This shares the connections' gate, because a transaction may run git, and the reverse.
    """
    table, token = _table, object()
    table.pipes.add(id(token))
    try:
        table.mark_busy(id(token))
        yield
    finally:
        table.busy.pop(id(token), None)
        table.pipes.discard(id(token))


def pause_connections() -> None:
    """Wait until all connections are idle, and keep them so until the fork is over."""
    thread = threading.get_ident()
    _table.fork_lock.acquire()
    _table.awaits_pipes = True
    _table.forking_thread, _table.was_idle_at_fork = thread, False
    started = time.monotonic()
    while threads := _table.list_busy_threads():
        waited_s = time.monotonic() - started
        if thread in threads or waited_s > TRANSACTION_WAIT_S:
            return
        _table.awaits_pipes = waited_s < PIPE_WAIT_S
        time.sleep(POLL_INTERVAL_S)
    _table.was_idle_at_fork = True


def resume_connections() -> None:
    """Let the parent's threads use their connections again."""
    if _table.forking_thread == threading.get_ident():
        _table.forking_thread = None
        _table.fork_lock.release()


def discard_inherited_connections() -> None:
    """Close the parent's connections in the child, or else refuse to open new ones."""
    global _table
    inherited, _table = _table, _ConnectionTable()
    _table.is_unsafe = True  # until everything below has succeeded
    connections = [db for db in inherited.connections if not db.is_closed]
    try:
        descriptors = _disarm_descriptors(set(inherited.files.values()))
        if inherited.was_idle_at_fork:
            for db in connections:
                db.close_ungated()
            # A descriptor that is still open belongs to a connection that is not in the table.
            _table.is_unsafe = inherited.is_unsafe or any(map(_get_file_id, descriptors))
    finally:
        for db in connections:
            if not db.is_closed:
                _leak_object((db, *db.cursors))


def _disarm_descriptors(files: Collection[FileId]) -> list[int]:
    """Point this process's descriptors of `files` at a read-only /dev/null, and return them."""
    if not files:
        return []
    descriptors = [fd for fd in map(int, os.listdir("/dev/fd")) if _get_file_id(fd) in files]
    with open(os.devnull, "rb") as null:
        for fd in descriptors:
            os.dup2(null.fileno(), fd, inheritable=False)
    return descriptors


def _get_file_id(file: str | int) -> FileId | None:
    try:
        status = os.stat(file)
    except OSError:
        return None  # an in-memory database or a closed descriptor
    return status.st_dev, status.st_ino


def _leak_object(value: object) -> None:
    """Keep `value` alive even at exit, when Python would roll back the parent's transaction."""
    import ctypes

    ctypes.pythonapi.Py_IncRef(ctypes.py_object(value))
