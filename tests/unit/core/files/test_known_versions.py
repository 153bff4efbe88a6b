"""The version store of shared files survives an upgrade of waggle."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

from waggle.core.files import known_versions
from waggle.core.files.known_versions import VersionStore, compress_text
from waggle.core.files.textmerge.versions import FileVersion


def test_version_1_database_is_migrated(tmp_path: Path) -> None:
    """Its table of texts had no `known` column."""
    old_schema = known_versions._SCHEMA.replace(",\n  known INTEGER NOT NULL DEFAULT 1", "")  # noqa: SLF001
    with closing(sqlite3.connect(tmp_path / known_versions.DB_FILE)) as db:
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
