"""A copied, restored or rolled-back store never writes as the original, and loses nothing.

Two writers would fork a log. A new replica is therefore created before the first append, and
entries that only the copy has are appended again under it. After merging, each entry applies once.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from typing import TYPE_CHECKING

import pytest

from waggle.base.git.locate import Repository, find_repository
from waggle.base.utils import local_files
from waggle.core.log.audit import verify_logs
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.segments import SegmentReader
from waggle.core.log.storage.tips import advance_tip
from waggle.core.log.store_creation import initialize_store
from waggle.core.state.tasks import list_visible_tasks
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.votes import Vote

if TYPE_CHECKING:
    from tests.conftest import World

ANN = Agent(name="ann")


def add_voted_candidate(space: LocalSpace, task: str) -> str:
    body = Candidate(task=task, result="ab" * 16, text="c")
    candidate = space.append(Draft(body=body, content={"f": b"data"}), ANN)
    space.append(Draft(body=Vote(candidate=candidate.id, score=80)), Agent(name="bob"))
    return candidate.id


def create_store_with_work(world: World) -> tuple[LocalSpace, str, str]:
    """Create a store with a committed task and an uncommitted candidate and vote."""
    space = world.open_space("original")
    committed_task = world.add_task(space, "sealed").id
    space.commit_journal()
    return space, committed_task, add_voted_candidate(space, committed_task)


def copy_with_tar(world: World, repository: Repository) -> Repository:
    world.close()
    (world.directory / "tarred").mkdir()
    archive = str(world.directory / "it.tar")
    subprocess.run(["tar", "-cf", archive, "-C", repository.work_tree or "", "."], check=True)
    subprocess.run(["tar", "-xf", archive, "-C", world.directory / "tarred"], check=True)
    return find_repository(str(world.directory / "tarred"), {})


def restore_from_backup(world: World, repository: Repository) -> Repository:
    """Back up the repository, delete it, and restore it to the same path."""
    world.close()
    path = repository.work_tree or ""
    shutil.copytree(path, world.directory / "backup", symlinks=True)
    shutil.rmtree(path)
    shutil.copytree(world.directory / "backup", path, symlinks=True)
    return find_repository(path, {})


def copy_with_cp(world: World, repository: Repository) -> Repository:
    return world.copy_repository(world.open_space(repository), "copied")


@pytest.mark.parametrize("make", [copy_with_cp, copy_with_tar, restore_from_backup])
def test_copy_writes_as_new_replica_and_keeps_its_entries(world: World, make) -> None:  # type: ignore[no-untyped-def]
    original, committed_task, candidate = create_store_with_work(world)
    old_replica = original.replica
    copy = world.open_space(make(world, original.repository))
    new = world.add_task(copy, "new")
    assert copy.replica != old_replica
    assert copy.journal.replica == copy.replica
    assert new.seq == 3, "the candidate and the vote were appended again before it"
    original_ids = [
        link.envelope.was for link in copy.get_accepted_entries().iter_links(copy.replica)
    ]
    assert original_ids[0] == candidate
    assert original_ids[2] is None
    assert {task.id for task in list_visible_tasks(copy.refresh_view())} == {committed_task, new.id}
    row = copy.refresh_view().execute(
        "SELECT c.id, v.score FROM candidate c JOIN vote v ON v.candidate = c.n"
    )
    assert row.fetchall() == [(candidate, 80)], "the vote's reference resolves to the first id"
    copy.commit_journal()
    report = verify_logs(copy)
    assert report.sound, report.problems
    assert report.logs == 2


def test_reading_copy_creates_no_new_replica(world: World) -> None:
    original, committed_task, _ = create_store_with_work(world)
    old_replica = original.replica
    before = original.compute_digest()
    copy = world.open_space(world.copy_repository(original, "copy"))
    assert [task.id for task in list_visible_tasks(copy.refresh_view())] == [committed_task]
    assert copy.compute_digest() == before
    assert copy.journal.replica == old_replica


@pytest.mark.parametrize("original_commits", [True, False])
@pytest.mark.parametrize("copy_first", [True, False])
def test_entries_apply_once_after_merging_original_and_copy(
    world: World, *, original_commits: bool, copy_first: bool
) -> None:
    original, _, _ = create_store_with_work(world)
    copy = world.open_space(world.copy_repository(original, "copy"))
    world.clock.advance_ms(1000)
    world.add_task(copy, "in the copy")
    copy.commit_journal()
    original = world.open_space(original.repository)
    if original_commits:
        original.commit_journal()
    world.clock.advance_ms(1000)
    world.add_task(original, "in the original")
    original.commit_journal()
    pairs = [(original, copy), (copy, original)]
    for into, source in pairs if copy_first else pairs[::-1]:
        world.fetch_logs(into, source)
        into.compute_digest()
    digests = {str(space.compute_digest()) for space in (original, copy)}
    for space in (original, copy):
        space.rebuild_view()
        digests.add(str(space.compute_digest()))
        assert len(list_visible_tasks(space.refresh_view())) == 3
        assert space.refresh_view().execute("SELECT count(*) FROM candidate").fetchone() == (1,)
        assert space.refresh_view().execute("SELECT count(*) FROM vote").fetchone() == (1,)
        assert verify_logs(space).sound
    assert len(digests) == 1


def test_copy_of_copy_also_merges(world: World) -> None:
    original, _, candidate = create_store_with_work(world)
    first = world.open_space(world.copy_repository(original, "first copy"))
    world.add_task(first, "one")
    second = world.open_space(world.copy_repository(first, "second copy"))
    world.add_task(second, "two")
    original, first = world.open_space(original.repository), world.open_space(first.repository)
    spaces = (original, first, second)
    for space in spaces:
        space.commit_journal()
    for into in spaces:
        for source in spaces:
            if into is not source:
                world.fetch_logs(into, source)
    assert len({space.replica for space in spaces}) == 3
    assert len({str(space.compute_digest()) for space in spaces}) == 1
    assert second.refresh_view().execute("SELECT id FROM candidate").fetchall() == [(candidate,)]


def test_key_used_before_copy_still_returns_first_entry(world: World) -> None:
    original = world.open_space("original")
    first = world.add_task(original, key="k")
    copy = world.open_space(world.copy_repository(original, "copy"))
    world.add_task(copy, "y")
    again = world.add_task(copy, key="k")
    assert (again.fresh, again.id) == (False, first.id)
    assert len(list_visible_tasks(copy.refresh_view())) == 2


def test_copy_during_commit_applies_entries_once(world: World) -> None:
    """The copy is made after the ref update but before the journal records it."""
    original, _, _ = create_store_with_work(world)

    class Killed(Exception):  # noqa: N818
        pass

    def crash_at_phase(phase: str) -> None:
        if phase == "ref":
            raise Killed

    original.runtime.on_crash_point = crash_at_phase
    with pytest.raises(Killed):
        original.commit_journal()
    original.runtime.on_crash_point = lambda _phase: None
    copy = world.open_space(world.copy_repository(original, "copy"))
    world.add_task(copy, "new")
    copy.commit_journal()
    assert copy.discover_logs() == []
    assert len(list_visible_tasks(copy.refresh_view())) == 2
    assert copy.refresh_view().execute("SELECT count(*) FROM candidate").fetchone() == (1,)
    assert verify_logs(copy).sound


# --- rolled-back stores --------------------------------------------------------------------------


def create_rolled_back_store(world: World, *, uncommitted: bool) -> tuple[LocalSpace, LocalSpace]:
    """Return a rolled-back store and a remote that has the entries it wrote before the rollback.

    The journal keeps its inode and birth time, as when a virtual machine is reverted to a snapshot.
    """
    space = world.open_space("here")
    remote = world.open_space("remote")
    world.add_task(space, "before")
    space.commit_journal()
    world.close()
    source = space.journal.path
    shutil.copyfile(source, world.directory / "snapshot.db")
    later = world.open_space(space.repository)
    world.add_task(later, "lost here")
    later_task = world.add_task(later, "lost too")
    later.commit_journal()
    remote = world.open_space(remote.repository)
    world.fetch_logs(remote, later)
    assert later_task.id in {task.id for task in list_visible_tasks(remote.refresh_view())}
    name = f"refs/waggle/main/{later.replica}"
    tip = later.objects.refs.get(name)
    first = world.git(space.repository, "rev-parse", f"{tip}^")
    world.close()
    for suffix in ("-wal", "-shm"):
        if os.path.exists(source + suffix):
            os.remove(source + suffix)
    with open(world.directory / "snapshot.db", "rb") as file, open(source, "r+b") as into:
        into.truncate()
        shutil.copyfileobj(file, into)
    world.git(space.repository, "update-ref", name, first)
    shutil.rmtree(f"{space.store_dir}/view")
    again = world.open_space(space.repository)
    if uncommitted:
        world.clock.advance_ms(5000)
        world.add_task(again, "after")
    return again, world.open_space(remote.repository)


def test_rolled_back_store_continues_as_new_replica(world: World) -> None:
    space, remote = create_rolled_back_store(world, uncommitted=False)
    old_replica = space.journal.replica
    world.fetch_logs(space, remote)
    world.add_task(space, "after")
    assert space.replica != old_replica
    space.commit_journal()
    assert {task.body.title for task in list_visible_tasks(space.refresh_view())} == {
        "before",
        "lost here",
        "lost too",
        "after",
    }
    assert verify_logs(space).sound
    world.fetch_logs(remote, space)
    assert remote.compute_digest() == space.compute_digest()


def test_uncommitted_entries_after_rollback_are_appended_again(world: World) -> None:
    space, remote = create_rolled_back_store(world, uncommitted=True)
    old_replica = space.journal.replica
    assert {task.body.title for task in list_visible_tasks(space.refresh_view())} == {
        "before",
        "after",
    }
    world.fetch_logs(space, remote)
    world.add_task(space, "and more")
    assert space.replica != old_replica
    space.commit_journal()
    expected = {"before", "lost here", "lost too", "after", "and more"}
    assert {task.body.title for task in list_visible_tasks(space.refresh_view())} == expected
    world.fetch_logs(remote, space)
    assert remote.compute_digest() == space.compute_digest()
    assert verify_logs(space).sound


def test_committed_entries_after_rollback_are_appended_again(world: World) -> None:
    """The log is then forked, so nothing after the fork is accepted by itself."""
    space, remote = create_rolled_back_store(world, uncommitted=True)
    space.commit_journal()
    old_replica = space.replica
    world.fetch_objects(space, remote)
    tip = remote.objects.refs.get(f"refs/waggle/main/{old_replica}") or ""
    assert (
        advance_tip(space.journal, SegmentReader(space.objects), ("main", old_replica), tip).status
        == "forked"
    )
    space.invalidate_owner()
    world.add_task(space, "and more")
    assert space.replica != old_replica
    assert {task.body.title for task in list_visible_tasks(space.refresh_view())} == {
        "before",
        "after",
        "and more",
    }


# --- the key file ------------------------------------------------------------------------------


def test_lost_key_creates_new_replica_and_loses_nothing(world: World) -> None:
    space, committed_task, candidate = create_store_with_work(world)
    old_replica = space.replica
    world.close()
    os.remove(f"{space.store_dir}/{local_files.KEY.pattern}")
    space = world.open_space(space.repository)
    world.add_task(space, "new")
    assert space.replica != old_replica
    assert committed_task in {task.id for task in list_visible_tasks(space.refresh_view())}
    assert space.refresh_view().execute("SELECT id FROM candidate").fetchall() == [(candidate,)]


@pytest.mark.parametrize("text", ["", "{}", "[]", "null", '{"replica": 7}', "\x00"])
def test_corrupt_key_raises_and_nothing_is_written(world: World, text: str) -> None:
    from waggle.base.errors import WaggleError

    space = world.open_space()
    world.close()
    with open(f"{space.store_dir}/{local_files.KEY.pattern}", "w", encoding="utf-8") as file:
        file.write(text)
    space = world.open_space(space.repository)
    with pytest.raises(WaggleError) as caught:
        world.add_task(space)
    assert caught.value.code == "damaged"
    assert space.journal.get_head("main")[0] == 0


def test_key_file_is_readable_only_by_owner(world: World) -> None:
    old = os.umask(0)
    try:
        repository = world.create_store()
    finally:
        os.umask(old)
    assert os.stat(f"{repository.store_dir}/{local_files.KEY.pattern}").st_mode & 0o777 == 0o600


def test_key_survives_moving_and_touching_journal(world: World) -> None:
    space = world.open_space()
    old_replica = space.replica
    world.close()
    moved = world.directory / "moved"
    shutil.move(space.repository.work_tree or "", moved)
    subprocess.run(["touch", moved / ".git/waggle/journal.db"], check=True)
    again = world.open_space(find_repository(str(moved), {}))
    world.add_task(again)
    assert again.replica == old_replica


def test_interrupted_key_rotation_is_completed(world: World) -> None:
    space = world.open_space()
    new = space.replica
    key = f"{space.store_dir}/{local_files.KEY.pattern}"
    world.close()
    os.rename(key, f"{space.store_dir}/{local_files.NEXT_KEY.pattern}")
    again = world.open_space(space.repository)
    world.add_task(again)
    assert again.replica == new
    assert os.listdir(space.store_dir).count(local_files.NEXT_KEY.pattern) == 0


def test_pending_key_that_journal_never_adopted_is_ignored(world: World) -> None:
    space = world.open_space()
    old_replica = space.replica
    with open(f"{space.store_dir}/{local_files.NEXT_KEY.pattern}", "w", encoding="utf-8") as file:
        json.dump({"replica": "ab" * 16, "seed": "cd" * 32, "inode": 1, "born": 1}, file)
    world.close()
    again = world.open_space(space.repository)
    world.add_task(again)
    assert again.replica == old_replica


def test_init_in_copy_creates_new_replica(world: World) -> None:
    space = world.open_space()
    old_replica = space.replica
    owner, fresh = initialize_store(world.copy_repository(space, "copy"), world.runtime)
    assert fresh
    assert owner.replica != old_replica


def test_open_process_follows_replica_created_by_another(world: World) -> None:
    """Of two processes in a copy, the first to write creates the replica and the other follows."""
    original = world.open_space("original")
    world.add_task(original, "before")
    repository = world.copy_repository(original, "copy")
    first, second, reader = (world.open_space(repository) for _ in range(3))
    assert (
        len(list_visible_tasks(second.refresh_view()))
        == len(list_visible_tasks(reader.refresh_view()))
        == 1
    )
    world.add_task(first, "one")
    world.add_task(second, "two")
    second.commit_journal()
    assert len(list_visible_tasks(second.refresh_view())) == 3
    assert len(list_visible_tasks(first.refresh_view())) == 3
    assert len(list_visible_tasks(reader.refresh_view())) == 3
    assert first.replica == second.replica
    assert verify_logs(first).sound
