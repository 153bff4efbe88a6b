"""With a current view, `status` does not read rows for each retired worker and finished task."""

from __future__ import annotations

import sqlite3
from pathlib import Path

import pytest
from tests.support.fleet.retired_logs import create_fleet

from waggle.agents.races import overview
from waggle.core.log.view.updater import ViewUpdater
from waggle.interfaces.cli.main import main

FEW, MANY = 20, 27


def count_status_rows(lead: Path) -> int:
    """Run `status` in `lead`, and return how many rows all its queries returned."""
    rows, connect = list[object](), sqlite3.connect

    def record_row(_cursor: sqlite3.Cursor, row: object) -> object:
        rows.append(row)
        return row

    def connect_and_record(*args: object, **kwargs: object) -> sqlite3.Connection:
        db: sqlite3.Connection = connect(*args, **kwargs)  # type: ignore[call-overload]
        db.row_factory = record_row
        return db

    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(lead)
        assert main(["status", "--json"]) == 0
        patch.setattr(ViewUpdater, "update_view", lambda _updater: None)
        patch.setattr(sqlite3, "connect", connect_and_record)
        assert main(["status"]) == 0
    return len(rows)


def test_status_reads_as_many_rows_with_more_retired_workers(
    tmpfs_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(overview, "RECENT_CANDIDATES", FEW - 1)
    counts = []
    for workers in (FEW, MANY):
        create_fleet(tmpfs_path / str(workers), workers)
        counts.append(count_status_rows(tmpfs_path / str(workers) / "lead"))
        assert f'"retired":{workers},' in capfd.readouterr().out
    assert counts[0] == counts[1]
