"""An up-to-date view is not examined again until something changes."""

from __future__ import annotations

import sqlite3
from typing import TYPE_CHECKING

import pytest

from waggle.core.log.journal import config
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.registry import Registry
from waggle.core.state.tasks import TASK_FOLD, TaskFold, list_visible_tasks
from waggle.interfaces.registry import REGISTRY

if TYPE_CHECKING:
    from tests.conftest import World

OPERATOR = "ssh-ed25519 " + "A" * 68


def list_titles(space: LocalSpace) -> set[str]:
    return {task.body.title for task in list_visible_tasks(space.refresh_view())}


def trace_update(space: LocalSpace) -> list[str]:
    """Update the view and return the SQL statements run on the journal and the view."""
    statements: list[str] = []
    for db in (space.journal.db, space.view.db):
        db.set_trace_callback(statements.append)
    space.updater.update_view()
    for db in (space.journal.db, space.view.db):
        db.set_trace_callback(None)
    return statements


def test_up_to_date_reader_runs_only_two_version_queries(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    assert len(trace_update(space)) > 2, "the fold"
    assert trace_update(space) == ["PRAGMA data_version"] * 2, "after a fold that took everything"
    other = world.open_space(space.repository)
    assert len(trace_update(other)) > 2
    assert trace_update(other) == ["PRAGMA data_version"] * 2, (
        "after a refresh that found nothing to fold"
    )


def test_a_rebuild_leaves_nothing_to_fold(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    assert space.rebuild_view() == 1
    trace_update(space)
    assert trace_update(space) == ["PRAGMA data_version"] * 2
    assert list_titles(space) == {"x"}


def test_rolled_back_fold_is_retried(world: World, space: LocalSpace) -> None:
    class Failing(TaskFold):
        fails = False

        def apply(self, tables, entries) -> None:  # type: ignore[no-untyped-def]
            super().apply(tables, entries)
            if self.fails:
                raise MemoryError

    failing = Failing()
    folds = Registry([failing if fold.name == "tasks" else fold for fold in REGISTRY])
    with LocalSpace(space.repository, "main", folds, world.runtime) as reader:
        assert list_titles(reader) == set()
        world.add_task(reader)
        failing.fails = True
        for _ in range(2):
            with pytest.raises(MemoryError):
                list_titles(reader)
        failing.fails = False
        assert list_titles(reader) == {"x"}


def delete_all_and_fail(space: LocalSpace) -> None:
    with space.journal.transaction() as db:
        db.execute("DELETE FROM entry")
        raise ZeroDivisionError


def test_rolled_back_journal_transaction_changes_nothing(world: World, space: LocalSpace) -> None:
    world.add_task(space, "kept")
    assert list_titles(space) == {"kept"}
    with pytest.raises(ZeroDivisionError):
        delete_all_and_fail(space)
    assert list_titles(space) == {"kept"}
    world.add_task(space, "next")
    assert list_titles(space) == {"kept", "next"}


def test_view_cleared_by_this_process_is_rebuilt(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    assert list_titles(space) == {"x"}
    with space.view.transaction():
        space.view.clear()
    assert list_titles(space) == {"x"}


def test_view_from_another_version_is_detected(world: World, space: LocalSpace) -> None:
    class Newer(TaskFold):
        version = TASK_FOLD.version + 1

        def apply(self, tables, entries) -> None:  # type: ignore[no-untyped-def]
            """Ignore all entries."""

    world.add_task(space)
    assert list_titles(space) == {"x"}
    folds = Registry([Newer() if fold.name == "tasks" else fold for fold in REGISTRY])
    with LocalSpace(space.repository, "main", folds, world.runtime) as newer:
        for _ in range(2):
            assert list_titles(newer) == set()
            assert list_titles(space) == {"x"}


def test_view_for_other_operators_is_detected(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    version, _, digest = space.compute_digest()
    config.save_config(space.store_dir, config.Config(operators=(OPERATOR,)))
    other = world.open_space(space.repository)
    for _ in range(2):
        assert other.compute_digest()[0] != version
        assert space.compute_digest()[::2] == (version, digest)


def test_future_entry_is_rechecked_on_every_read(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    forger.set_ref(forger.write_segment([forger.make_line(at=(world.clock.now + 3_600_000) << 16)]))
    space.discover_logs()
    for _ in range(2):
        assert list_titles(space) == set()
        assert len(trace_update(space)) > 2
    world.clock.advance_ms(3_600_000)
    assert list_titles(space) == {"forged"}
    assert trace_update(space) == ["PRAGMA data_version"] * 2


def test_fork_is_reported_on_every_read(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    at = forger.at
    first_history, forger.at = forger.make_lines(2), at
    second_history = [forger.make_line()]
    forger.set_ref(forger.write_segment(first_history))
    space.discover_logs()
    assert len(list_titles(space)) == 2
    forger.set_ref(forger.write_segment(second_history))
    space.discover_logs()
    for _ in range(3):
        assert list_titles(space) == set(), "they differ from the first entry on"
        assert space.updater.forked


def test_append_between_check_and_fold_is_not_missed(world: World, space: LocalSpace) -> None:
    """A concurrent append by another process is visible by the next read at the latest."""
    other = world.open_space(space.repository)
    remaining = ["second", "third"]

    def append(statement: str) -> None:
        if remaining and statement.startswith(("BEGIN", "COMMIT")):
            world.add_task(other, remaining.pop(0))

    world.add_task(space, "first")
    space.view.db.set_trace_callback(append)
    list_titles(space)
    space.view.db.set_trace_callback(None)
    assert not remaining, "both were appended while the first was folded"
    assert list_titles(space) == {"first", "second", "third"}


def test_view_cleared_during_freshness_check_is_detected(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    assert list_titles(space) == {"x"}
    late = world.open_space(space.repository)
    other = sqlite3.connect(space.view.path, isolation_level=None)
    emptied: list[str] = []

    def clear_view(statement: str) -> None:
        if "FROM tip" in statement and not emptied:
            emptied.append(statement)
            other.executescript("BEGIN; DELETE FROM task; DELETE FROM admitted;"
                                " DELETE FROM scanned; COMMIT;")  # fmt: skip

    late.journal.db.set_trace_callback(clear_view)
    late.updater.update_view()
    late.journal.db.set_trace_callback(None)
    other.close()
    assert emptied
    assert list_titles(late) == {"x"}
