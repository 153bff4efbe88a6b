"""The small files of a race, when they are damaged or two commands use them concurrently."""

from __future__ import annotations

import contextlib
import itertools
import os
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from waggle.agents.races import event_log, race_status
from waggle.agents.reviews.hidden_tests import load_hidden_tests
from waggle.agents.runs import uncaptured_files
from waggle.base.errors import WaggleError
from waggle.base.utils import files, sqlite
from waggle.core.log.space import LocalSpace

TASK = "1" * 64


def write_run_file(space: LocalSpace, name: str, data: bytes) -> None:
    os.makedirs(space.get_run_path(TASK), exist_ok=True)
    files.write_file(space.get_run_path(TASK, name), data)


def test_an_event_that_is_not_utf8_is_skipped(space: LocalSpace) -> None:
    row = b'{"event":"doing","task":"","message":"%s","at_ms":1}\n'
    write_run_file(space, event_log.EVENTS_FILE, row % b"\xc3" + row % b"kept")
    assert [event.message for event in event_log.read_events(space, TASK)] == ["kept"]


@pytest.mark.parametrize("data", [b"", b'{"tests":["\xff"]}'])
def test_damaged_hidden_tests_do_not_count_as_none(space: LocalSpace, data: bytes) -> None:
    assert load_hidden_tests(space, TASK) is None
    write_run_file(space, "hidden-tests.json", data)
    with pytest.raises(WaggleError, match="damaged"):
        load_hidden_tests(space, TASK)


def test_a_damaged_marker_still_protects_unsaved_work(tmp_path: Path) -> None:
    directory = tmp_path / "run"
    directory.mkdir()
    uncaptured_files.mark_unsaved(str(directory))
    (marker,) = directory.iterdir()
    marker.write_text("")
    assert uncaptured_files.read_uncaptured_work(str(directory))


def test_two_writers_of_one_file_both_succeed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, replace = str(tmp_path / "request"), os.replace

    def replace_after_other_writer(source: str, target: str) -> None:
        monkeypatch.setattr(os, "replace", replace)
        with ThreadPoolExecutor() as pool:
            pool.submit(files.write_private_file, path, "other").result()
        replace(source, target)

    monkeypatch.setattr(os, "replace", replace_after_other_writer)
    files.write_private_file(path, "last")
    assert files.read_file(path) == b"last"


def test_a_command_that_only_looks_does_not_keep_a_race_from_starting(
    space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect = sqlite.open_connection

    def connect_and_end_look(path: str, **options: object) -> sqlite3.Connection:
        db, tries = connect(path, **options), itertools.count()
        db.set_trace_callback(lambda _statement: look.close() if next(tries) else None)
        return db

    with contextlib.ExitStack() as look:
        look.enter_context(race_status.lock_race(space, TASK))
        monkeypatch.setattr(sqlite, "open_connection", connect_and_end_look)
        with race_status.lock_race(space, TASK):
            pass
