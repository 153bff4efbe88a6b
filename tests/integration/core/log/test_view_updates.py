"""The view depends only on its version and the accepted entries, and can be deleted at any time."""

from __future__ import annotations

import multiprocessing
import os
import random
from typing import TYPE_CHECKING

import pytest

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.core.log.audit import verify_logs
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.journal import config, identity
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.log.storage.segments import Segment, SegmentReader
from waggle.core.log.view.registry import Registry
from waggle.core.state.tasks import TASK_FOLD, TaskAdd, TaskFold, list_visible_tasks
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.checks import Check
from waggle.core.votes.votes import Vote
from waggle.interfaces.registry import REGISTRY

if TYPE_CHECKING:
    from tests.conftest import World


def list_titles(space: LocalSpace) -> set[str]:
    return {task.body.title for task in list_visible_tasks(space.refresh_view())}


def append_random_entries(space: LocalSpace, rng: random.Random, count: int) -> None:
    """Append related entries from several agents, committing occasionally."""
    task_ids: list[str] = []
    candidates: list[str] = []
    for n in range(count):
        value: Body
        choice = rng.random()
        if choice < 0.2 or not task_ids:
            value = TaskAdd(title=f"task {n}")
        elif choice < 0.5 or not candidates:
            value = Candidate(task=rng.choice(task_ids), result=f"{n:032x}", size=rng.randrange(99))
        elif choice < 0.8:
            value = Vote(candidate=rng.choice(candidates), score=rng.randrange(101))
        else:
            value = Check(
                candidate=rng.choice(candidates), command="t", environment="e",
                exit=rng.randrange(2),
            )  # fmt: skip
        by = Agent(name=rng.choice("abc"), model=rng.choice(["m", "n", None]))
        written = space.append(Draft(body=value), by)
        if isinstance(value, TaskAdd):
            task_ids.append(written.id)
        if isinstance(value, Candidate):
            candidates.append(written.id)
        if rng.random() < 0.05:
            space.commit_journal()
        if rng.random() < 0.2:
            space.compute_digest()


@pytest.mark.parametrize("seed", range(3))
def test_incremental_folding_equals_rebuild(world: World, seed: int) -> None:
    spaces = [world.open_space(name) for name in ("one", "two")]
    for n, space in enumerate(spaces):
        append_random_entries(space, random.Random(seed * 10 + n), 80)
        space.commit_journal()
    first, second = spaces
    for into, source in ((first, second), (second, first)):
        world.fetch_logs(into, source)
    digest = first.compute_digest()
    assert second.compute_digest() == digest, f"seed {seed}"
    assert first.rebuild_view() == 160
    assert first.compute_digest() == digest, f"seed {seed}"


def test_deleted_view_is_rebuilt(world: World, space: LocalSpace) -> None:
    append_random_entries(space, random.Random(1), 40)
    digest = space.compute_digest()
    world.close()
    for suffix in ("", "-wal", "-shm"):
        if os.path.exists(space.view.path + suffix):
            os.remove(space.view.path + suffix)
    assert world.open_space(space.repository).compute_digest() == digest


@pytest.mark.parametrize("damage", ["garbage", "empty", "cut", "another database"])
def test_corrupt_view_is_rebuilt(world: World, space: LocalSpace, damage: str) -> None:
    append_random_entries(space, random.Random(1), 40)
    digest = space.compute_digest()
    world.close()
    path = space.view.path
    with open(path, "r+b") as file:
        if damage == "garbage":
            file.write(b"not a database at all" * 100)
        elif damage == "empty":
            file.truncate(0)
        elif damage == "cut":
            file.truncate(2000)
    if damage == "another database":
        os.remove(path)
        import sqlite3

        db = sqlite3.connect(path)
        db.executescript("CREATE TABLE meta(name, value); CREATE VIEW v AS SELECT 1;")
        db.close()
    for suffix in ("-wal", "-shm"):
        if os.path.exists(path + suffix):
            os.remove(path + suffix)
    again = world.open_space(space.repository)
    assert again.compute_digest() == digest
    assert again.refresh_view().execute("PRAGMA integrity_check").fetchone() == ("ok",)


class NewerTaskFold(TaskFold):
    version = TASK_FOLD.version + 1
    schema = TASK_FOLD.schema.replace("body TEXT NOT NULL", "body TEXT NOT NULL, more TEXT")

    def apply(self, tables, entries) -> None:  # type: ignore[no-untyped-def]
        tables.db.executemany(
            "INSERT OR IGNORE INTO task(id, by, at, body, more) VALUES(?,?,?,?,'new')",
            [(e.id, e.writer, e.at, e.body.title) for e in entries],
        )


def test_new_fold_version_rebuilds_view(world: World, space: LocalSpace) -> None:
    world.add_task(space, "x")
    old = space.compute_digest()
    world.close()
    folds = Registry([NewerTaskFold() if fold.name == "tasks" else fold for fold in REGISTRY])
    with LocalSpace(space.repository, "main", folds, world.runtime) as newer:
        assert newer.refresh_view().execute("SELECT more FROM task").fetchall() == [("new",)]
        assert newer.compute_digest()[0] != old[0]
    assert world.open_space(space.repository).compute_digest() == old


def test_changing_operators_changes_view_version(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    version = space.compute_digest()[0]
    key = "ssh-ed25519 " + "A" * 68
    config.save_config(space.store_dir, config.Config(operators=(key,)))
    assert world.open_space(space.repository).compute_digest()[0] != version


def read_and_write(path: str, name: str, start: int, answers: multiprocessing.Queue[str]) -> None:
    runtime = Runtime(now_ms=lambda: start, entropy=lambda n: b"\0" * n)
    with LocalSpace(find_repository(path, {}), "main", REGISTRY, runtime) as space:
        for n in range(15):
            space.append(Draft(body=TaskAdd(title=f"{name} {n}")), Agent(name=name))
            seen = {task.body.title for task in list_visible_tasks(space.refresh_view())}
            missing = {f"{name} {m}" for m in range(n + 1)} - seen
            if missing:
                answers.put(f"{name} does not see its own {missing}")
                return
            if n == 7 and name == "0":
                space.rebuild_view()
    answers.put("")


def test_processes_can_share_one_view_concurrently(world: World, space: LocalSpace) -> None:
    path = space.repository.work_tree or ""
    assert space.replica
    world.close()
    context = multiprocessing.get_context("spawn")
    answers: multiprocessing.Queue[str] = context.Queue()
    workers = [
        context.Process(target=read_and_write, args=(path, str(n), world.START_MS, answers))
        for n in range(3)
    ]
    for worker in workers:
        worker.start()
    assert [answers.get(timeout=60) for _ in workers] == ["", "", ""]
    for worker in workers:
        worker.join(60)
        assert worker.exitcode == 0
    again = world.open_space(space.repository)
    digest = again.compute_digest()
    assert len(list_visible_tasks(again.refresh_view())) == 45
    again.rebuild_view()
    assert again.compute_digest() == digest


def test_storage_error_during_fold_leaves_view_unchanged(world: World, space: LocalSpace) -> None:
    world.add_task(space, "first")
    digest = space.compute_digest()

    class Broken(TaskFold):
        version = TASK_FOLD.version

        def apply(self, tables, entries) -> None:  # type: ignore[no-untyped-def]
            super().apply(tables, entries)
            if any(entry.body.title == "second" for entry in entries):
                raise MemoryError

    folds = Registry([Broken() if fold.name == "tasks" else fold for fold in REGISTRY])
    with LocalSpace(space.repository, "main", folds, world.runtime) as broken:
        assert broken.compute_digest() == digest
        world.add_task(space, "second")
        with pytest.raises(MemoryError):
            broken.compute_digest()
        assert broken.view.compute_digest() == digest[2]
    assert len(list_visible_tasks(space.refresh_view())) == 2


@pytest.mark.parametrize(("column", "commits"), [("line", False), ("line", True), ("id", True)])
def test_corrupt_journal_line_is_reported_once_and_log_continues(
    world: World,
    space: LocalSpace,
    column: str,
    commits: bool,  # noqa: FBT001 - parametrized
) -> None:
    """A corrupt line is never signed, and every other entry still reaches other devices."""
    world.add_task(space, "sealed")
    space.commit_journal()
    written = [world.add_task(space, title, key=title) for title in ("one", "two", "three")]
    old_replica = space.replica
    damaged = b'{"at":1,"by":{"name":"ann"},"kind":"task.add"}' if column == "line" else "ab" * 32
    space.journal.db.execute(f"UPDATE entry SET {column} = ? WHERE seq = 3", (damaged,))  # noqa: S608
    with pytest.raises(WaggleError) as caught:
        _ = space.commit_journal() if commits else space.refresh_view()
    assert caught.value.code == "damaged"
    surviving = {"sealed", "one", "three"} | ({"two"} if column == "id" else set())
    assert list_titles(space) == surviving
    assert [
        task.id for task in list_visible_tasks(space.refresh_view()) if task.body.title == "three"
    ] == [written[2].id], "an entry keeps the id that it was written with"
    assert space.replica != old_replica
    assert len(identity.list_damaged_files(space.store_dir)) == (column == "line")
    if column == "line":
        assert world.add_task(space, "two", key="two").fresh, "its key may write it again"
    space.commit_journal()
    assert verify_logs(space).sound
    other = world.open_space("other")
    world.fetch_logs(other, space)
    assert list_titles(other) == {"sealed", "one", "two", "three"}


def test_corrupt_journal_line_is_restored_from_git(world: World, space: LocalSpace) -> None:
    world.add_task(space, "one")
    space.commit_journal()
    old_replica = space.replica
    space.journal.db.execute("UPDATE entry SET line = cast(replace(line, 'one', 'two') AS BLOB)")
    assert list_titles(space) == {"one"}
    world.add_task(space, "next")
    space.commit_journal()
    assert (space.replica, list_titles(space)) == (old_replica, {"one", "next"})
    assert verify_logs(space).sound


def test_entry_corrupt_in_both_journal_and_git_is_reported(world: World, space: LocalSpace) -> None:
    """No segment may build on a missing one, because nobody could fetch it."""
    world.add_task(space, "one")
    (segment,) = space.commit_journal()
    space.journal.db.execute("UPDATE entry SET line = cast(replace(line, 'one', 'two') AS BLOB)")
    os.remove(f"{space.repository.git_dir}/objects/{segment.oid[:2]}/{segment.oid[2:]}")
    world.close()
    again = world.open_space(space.repository)
    world.add_task(again, "next")
    with pytest.raises(WaggleError, match="cannot be reproduced"):
        again.commit_journal()


def test_entries_trimmed_during_read_are_not_missed(
    world: World, space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.core.log.storage.reader.READ_BATCH_ENTRIES", 4)
    for n in range(10):
        world.add_task(space, f"task {n}")
    other = world.open_space(space.repository)
    links = space.get_accepted_entries().iter_links(space.replica)
    seen = [next(links).seq for _ in range(2)]
    for n in range(3):
        other.commit_journal()
        world.add_task(other, f"more {n}")
    assert other.journal.read_entries("main", 0)[0][0] > 10, "the journal was trimmed"
    seen += [link.seq for link in links]
    assert seen == list(range(1, 14))


def test_written_line_is_found_by_reading_one_segment(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    space = world.open_space()
    written = []
    for n in range(6):
        written.append(world.add_task(space, f"task {n}", key=f"key {n}"))
        space.commit_journal()
    original_read, read = SegmentReader.read_segment, list[str]()

    def record_read(logs: SegmentReader, oid: str, name: str, replica: str) -> Segment:
        read.append(oid)
        return original_read(logs, oid, name, replica)

    monkeypatch.setattr(SegmentReader, "read_segment", record_read)
    for n, item in enumerate(written):
        read.clear()
        line = space.updater.reader.find_written_line(item.seq, item.id)
        assert line is not None
        assert f"task {n}" in line.decode()
        assert len(read) <= 1
    copy = world.open_space(world.copy_repository(space, "copy"))
    world.add_task(copy, "by a new replica")
    lines = [copy.updater.reader.find_written_line(item.seq, item.id) for item in written]
    assert all(lines), "they are in the old replica's log"


def test_up_to_date_reader_sees_other_processes_changes(world: World) -> None:
    space = world.open_space()
    other = world.open_space(space.repository)
    world.add_task(space, "mine")
    assert list_titles(space) == list_titles(other) == {"mine"}
    world.add_task(other, "another process's")
    assert list_titles(space) == {"mine", "another process's"}, (
        "appended elsewhere and not folded yet"
    )
    world.add_task(other, "folded there")
    assert len(list_titles(other)) == len(list_titles(space)) == 3, "folded elsewhere"
    other.rebuild_view()
    assert len(list_titles(space)) == 3
    with other.view.transaction():
        other.view.clear()
    assert len(list_titles(space)) == 3, "the view was emptied elsewhere"


def test_up_to_date_reader_sees_newly_discovered_log(world: World) -> None:
    space = world.open_space()
    world.add_task(space, "mine")
    assert list_titles(space) == {"mine"}
    forger = world.create_forger(space)
    forger.set_ref(forger.write_segment(forger.make_lines(2)))
    assert list_titles(space) == {"mine"}
    space.discover_logs()
    assert len(list_titles(space)) == 3


def test_future_entry_is_accepted_when_its_time_comes(world: World) -> None:
    space = world.open_space()
    forger = world.create_forger(space)
    later = [forger.make_line(at=(world.clock.now + 3_600_000) << 16)]
    forger.set_ref(forger.write_segment(later))
    space.discover_logs()
    assert list_titles(space) == set()
    world.clock.advance_ms(3_600_000)
    assert list_titles(space) == {"forged"}
