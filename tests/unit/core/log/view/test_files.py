"""Each version of the view has its own file, and an old one goes once nobody has it open."""

import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from waggle.base.utils import sqlite
from waggle.core.log.view.files import PREVIOUS_VIEW_KEPT_S, list_views_by_space
from waggle.core.log.view.view import View

RELEASED_PROCESS = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript("PRAGMA journal_mode=WAL; CREATE TABLE task(id); INSERT INTO task VALUES('a')")
while True:
    print(db.execute("SELECT id FROM task").fetchall(), flush=True)
    input()
"""


def open_view(store: Path, version: str, space: str = "main") -> View:
    return View(str(store), space, (), frozenset({version}))


def leave_view(store: Path, version: str, modified_s: int, space: str = "main") -> str:
    view = open_view(store, version, space)
    view.close()
    os.utime(view.path, (modified_s, modified_s))
    return view.path


def list_views(store: Path) -> set[str]:
    return set(list_views_by_space(str(store))["main"])


def test_only_the_previous_view_is_kept_and_not_forever(tmp_path: Path) -> None:
    other_space = leave_view(tmp_path, "a", 1, "main-2")
    with closing(open_view(tmp_path, "a")) as oldest, closing(open_view(tmp_path, "b")) as previous:
        current = leave_view(tmp_path, "c", 3)
    os.utime(oldest.path, (1, 1))
    os.utime(previous.path, (2, 2))
    leave_view(tmp_path, "c", 2 + PREVIOUS_VIEW_KEPT_S)
    assert list_views(tmp_path) == {previous.path, current}
    open_view(tmp_path, "c").close()
    assert set(map(str, (tmp_path / "view").iterdir())) == {current, other_space}


def test_a_view_that_this_process_has_open_is_kept(tmp_path: Path) -> None:
    with closing(open_view(tmp_path, "a")) as old:
        os.utime(old.path, (1, 1))
        open_view(tmp_path, "b").close()
        assert old.path in list_views(tmp_path)
        assert old.db.execute("SELECT value FROM meta").fetchall() == [(old.version,)]


def test_a_released_versions_view_is_kept_until_its_idle_process_dies(tmp_path: Path) -> None:
    path = tmp_path / "view" / "main.db"
    path.parent.mkdir()
    argv = [sys.executable, "-c", RELEASED_PROCESS, str(path)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as old:
        assert old.stdout is not None
        assert old.stdout.readline() == "[('a',)]\n"
        os.utime(path, (1, 1))
        open_view(tmp_path, "new").close()
        assert path.exists()
        print(file=old.stdin, flush=True)
        assert old.stdout.readline() == "[('a',)]\n"
        old.kill()
    open_view(tmp_path, "new").close()
    assert not list(path.parent.glob("main.db*"))


def test_a_corrupt_old_view_is_removed(tmp_path: Path) -> None:
    path = Path(leave_view(tmp_path, "a", 1))
    path.write_bytes(b"no database" * 100)
    os.utime(path, (1, 1))
    open_view(tmp_path, "b").close()
    assert not path.exists()


def test_a_view_that_is_removed_while_it_is_opened_is_created_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = leave_view(tmp_path, "a", 1)

    def connect_and_lose_file(database: str, **_options: object) -> sqlite3.Connection:
        monkeypatch.undo()
        db = sqlite3.connect(database, isolation_level=None)
        sqlite.delete_unused_database(path)
        return db

    monkeypatch.setattr(sqlite, "open_connection", connect_and_lose_file)
    with closing(open_view(tmp_path, "a")):
        assert os.path.exists(path)
