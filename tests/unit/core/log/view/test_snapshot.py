"""A held snapshot shows one state of the view, and is the only source of trust."""

import sqlite3

import pytest
from tests.conftest import World

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.registry import ExtensionPoint, LazyExtension, Registry
from waggle.core.state.tasks import list_visible_tasks


def list_titles(space: LocalSpace) -> set[str]:
    return {task.body.title for task in list_visible_tasks(space.refresh_view())}


def add_elsewhere(world: World, space: LocalSpace, title: str) -> None:
    """Append and fold a task as another process on the same store would."""
    other = world.open_space(space.repository)
    world.add_task(other, title)
    other.refresh_view()


def can_checkpoint(space: LocalSpace) -> bool:
    db = sqlite3.connect(space.view.path, timeout=0)
    try:
        is_busy, _, _ = db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    finally:
        db.close()
    return not is_busy


def test_only_own_writes_advance_a_held_snapshot(world, space):
    world.add_task(space, "first")
    with space.hold_snapshot():
        assert list_titles(space) == {"first"}
        add_elsewhere(world, space, "other")
        with space.hold_snapshot():
            assert list_titles(space) == {"first"}
        assert list_titles(space) == {"first"}
        world.add_task(space, "own")
        assert list_titles(space) == {"first", "other", "own"}
        add_elsewhere(world, space, "later")
        assert "later" not in list_titles(space)
    assert "later" in list_titles(space)


def test_nothing_is_held_during_a_wait_or_after_an_error(world, space):
    with space.hold_snapshot():
        assert not list_titles(space)
        add_elsewhere(world, space, "first")
        assert not can_checkpoint(space)
        with space.snapshots.suspend():
            assert list_titles(space) == {"first"}
            assert can_checkpoint(space)
        list_titles(space)
        add_elsewhere(world, space, "second")
        assert list_titles(space) == {"first"}

    def fail_while_holding():
        with space.hold_snapshot():
            list_titles(space)
            raise KeyError

    with pytest.raises(KeyError):
        fail_while_holding()
    add_elsewhere(world, space, "third")
    assert can_checkpoint(space)


def test_a_cache_is_written_from_a_held_snapshot_unless_that_is_outdated(world, space):
    def write_cache(value):
        with space.updater.write_cache_tables():
            space.view.db.execute("INSERT OR REPLACE INTO meta VALUES('cached', ?)", (value,))

    with space.hold_snapshot():
        assert not list_titles(space)
        write_cache("current")
        add_elsewhere(world, space, "other")
        with pytest.raises(WaggleError) as raised:
            write_cache("outdated")
        assert raised.value.code == "busy"
        assert not list_titles(space)
    query = "SELECT value FROM meta WHERE name = 'cached'"
    assert space.refresh_view().execute(query).fetchall() == [("current",)]


def test_a_device_trusts_only_itself_at_first(world, space):
    stranger = world.open_space("stranger")
    world.add_task(stranger)
    stranger.commit_journal()
    world.fetch_logs(space, stranger)
    view = space.read_snapshot()
    assert view.trusts(f"{space.replica}/ann")
    assert view.may_decide(space.replica)
    assert not view.trusts(f"{stranger.replica}/ann")
    assert not view.has_peers
    assert view.list_untrusted() == [stranger.replica]


def test_an_extension_is_loaded_only_once_its_fold_has_an_entry(world, space):
    point = ExtensionPoint[object]("test")
    extension = LazyExtension(point.name, "core.state.tasks:list_visible_tasks", "facts tasks")
    registry = Registry(space.registry.folds, [extension])
    with LocalSpace(space.repository, space.name, registry, world.runtime) as extended:
        assert extended.read_snapshot().load_extensions(point) == []
        world.add_task(extended)
        assert extended.read_snapshot().load_extensions(point) == [list_visible_tasks]
        assert extended.read_snapshot().load_extensions(ExtensionPoint[object]("other")) == []


def test_each_held_snapshot_shows_what_another_process_has_folded_before_it(world, space):
    with space.hold_snapshot():
        first = space.read_snapshot()
        assert not first.has_entries("tasks")
        add_elsewhere(world, space, "other")
        assert space.read_snapshot() is first
    with space.hold_snapshot():
        assert space.read_snapshot().has_entries("tasks")
