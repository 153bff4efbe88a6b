"""Processes that open the same new database at the same time wait for each other."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from waggle.base.errors import WaggleError
from waggle.base.utils import sqlite


def _open_disposable(path: str, wait_ms: int = sqlite.BUSY_TIMEOUT_MS) -> sqlite3.Connection:
    initialize = sqlite.make_schema_initializer(["CREATE TABLE item(name)"], 1)
    return sqlite.DisposableDatabase(path, initialize, use_wal=True, wait_ms=wait_ms).open()


@pytest.fixture
def path(tmp_path: Path) -> str:
    return str(tmp_path / "new.db")


@pytest.fixture
def other_writer(path: str) -> Iterator[sqlite3.Connection]:
    with closing(sqlite.open_connection(path, isolation_level=None)) as db:
        db.execute("BEGIN IMMEDIATE")
        yield db


@pytest.mark.parametrize("open_database", [sqlite.connect_database, _open_disposable])
def test_opening_outlasts_another_writer(
    open_database: Callable[[str], sqlite3.Connection],
    path: str,
    other_writer: sqlite3.Connection,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Connection(sqlite3.Connection):
        """Lets the other writer finish as soon as it has made one statement fail."""

        def execute(self, sql: str, parameters: Any = (), /) -> sqlite3.Cursor:
            try:
                return super().execute(sql, parameters)
            except sqlite3.OperationalError:
                other_writer.execute("COMMIT")
                raise

    def connect(database: str, **options: Any) -> sqlite3.Connection:
        del options["is_lock"]
        return Connection(database, **options)

    monkeypatch.setattr(sqlite, "_connection_opener", connect)
    with closing(open_database(path)) as db:
        assert db.execute("PRAGMA journal_mode").fetchone() == ("wal",)
    assert not other_writer.in_transaction


@pytest.mark.usefixtures("other_writer")
def test_opening_reports_a_writer_that_never_finishes(path: str) -> None:
    with pytest.raises(WaggleError) as caught:
        _open_disposable(path, wait_ms=1)
    assert caught.value.code == "busy"
