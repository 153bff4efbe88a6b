"""The version store of shared files survives an upgrade of waggle."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

from waggle.base.utils import local_files
from waggle.core.files import known_versions
from waggle.core.files.known_versions import VersionStore, compress_text
from waggle.core.files.textmerge.versions import FileVersion


def test_version_1_database_is_migrated(tmp_path: Path) -> None:
    """Its table of texts had no `known` column."""
    old_schema = known_versions._SCHEMA.replace(",\n  known INTEGER NOT NULL DEFAULT 1", "")  # noqa: SLF001
    with closing(sqlite3.connect(tmp_path / local_files.FILE_VERSIONS.pattern)) as db:
        db.executescript(f"{old_schema} PRAGMA user_version=1;")
        db.execute(
            "INSERT INTO held(path, at, text) VALUES('a.md', 1, ?)", (compress_text("- a\n"),)
        )
        db.commit()
    for _ in range(2):
        with closing(VersionStore(str(tmp_path))) as store:
            assert store.load_history("a.md") == [FileVersion(1, "- a\n")]
            store.update_history("a.md", [], [])
            store.update_history("a.md", [], [FileVersion(1, "- a\n")])
    with closing(VersionStore(str(tmp_path))) as store:
        store.update_history("b.md", [], [FileVersion(2, "- b\n", was_seen=False)])
        assert [version.was_seen for version in store.load_history("b.md")] == [False]


def test_version_2_database_is_migrated(tmp_path: Path) -> None:
    """It had no stamps, and the version that wrote it goes on adding rows."""
    insert = "INSERT INTO held(path, at, text, known) VALUES('a.md', 1, ?, 1)"
    with closing(
        sqlite3.connect(tmp_path / local_files.FILE_VERSIONS.pattern, isolation_level=None)
    ) as db:
        db.executescript(f"{known_versions._SCHEMA} PRAGMA user_version=2;")  # noqa: SLF001
        db.execute(insert, (compress_text("- a\n"),))
        with closing(VersionStore(str(tmp_path))) as store:
            db.execute(insert, (compress_text("- b\n"),))
            assert store.load_history("a.md") == [FileVersion(1, "- a\n"), FileVersion(1, "- b\n")]


def test_version_is_kept_for_a_day_after_it_was_replaced(tmp_path: Path) -> None:
    """An agent may just have read a text that was written a week ago."""
    week_s = 7 * 24 * 3600
    old = [FileVersion(n, f"- old {n}\n") for n in range(30)]
    new = [FileVersion(week_s + n, f"- new {n}\n") for n in range(30)]
    with closing(VersionStore(str(tmp_path))) as store:
        assert store.update_history("a.md", [], [*old, *new]) == [old[-1], *new]
        assert store.load_history("a.md") == [old[-1], *new]
