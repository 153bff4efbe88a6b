"""`waggle verify` finds and reports every kind of damage without crashing."""

from __future__ import annotations

import os
import shutil
import tracemalloc
from typing import TYPE_CHECKING

import msgspec
import pytest

from waggle.core.log.audit import Audit, verify_logs
from waggle.core.log.format.entry import Agent
from waggle.core.log.format.line import encode_body
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate

if TYPE_CHECKING:
    from tests.conftest import World

ANN = Agent(name="ann")


def list_reasons(report: Audit, harm: str = "error") -> list[str]:
    return [item.reason for item in report.problems if item.harm == harm]


def add_candidate(space: LocalSpace, world: World, **fields: object) -> None:
    task = world.add_task(space)
    values = {"task": task.id, "result": "ab" * 16, **fields}
    value = msgspec.convert(values, Candidate)
    space.append(Draft(body=value, content=dict.fromkeys(value.files, b"data")), ANN)


def delete_object(space: LocalSpace, oid: str) -> None:
    os.remove(f"{space.repository.common_dir}/objects/{oid[:2]}/{oid[2:]}")


def test_intact_space_is_sound_and_counted(world: World, space: LocalSpace) -> None:
    add_candidate(space, world, files=("a/b",))
    space.commit_journal()
    world.add_task(space)
    other = world.open_space("other")
    world.add_task(other)
    other.commit_journal()
    world.fetch_logs(space, other)
    report = verify_logs(space)
    assert report.sound
    assert report.problems == []
    assert (report.logs, report.frames, report.entries, report.unsealed) == (2, 2, 4, 1)
    lines = [
        link.line
        for log in (space, other)
        for link in log.get_accepted_entries().iter_links(log.replica)
    ]
    assert report.bytes == sum(map(len, lines))


def test_an_empty_space_is_sound(space: LocalSpace) -> None:
    assert verify_logs(space).sound
    assert verify_logs(space).logs == 0


def test_verification_changes_nothing(world: World, space: LocalSpace) -> None:
    add_candidate(space, world, files=("a",))
    space.commit_journal()
    world.add_task(space)
    before = (
        space.compute_digest(),
        space.objects.refs.list_refs("refs/"),
        space.journal.read_entries("main", 0),
    )
    verify_logs(space)
    assert (
        space.compute_digest(),
        space.objects.refs.list_refs("refs/"),
        space.journal.read_entries("main", 0),
    ) == before


def test_missing_candidate_file_is_an_error(world: World, space: LocalSpace) -> None:
    add_candidate(space, world, files=("a/b",))
    (segment,) = space.commit_journal()
    delete_object(space, world.git(space.repository, "rev-parse", f"{segment.oid}:content/2/a/b"))
    report = verify_logs(space)
    assert not report.sound
    (reason,) = list_reasons(report)
    assert "its file 'a/b' is missing" in reason
    assert [item.seq for item in report.problems] == [2]


def test_missing_candidate_commit_is_an_error(world: World, space: LocalSpace) -> None:
    work_tree = space.repository.work_tree or ""
    world.git(work_tree, "commit", "-q", "--allow-empty", "-m", "x")
    commit = world.git(work_tree, "rev-parse", "HEAD")
    add_candidate(space, world, commit=commit)
    add_candidate(space, world, commit="de" * 20)
    space.commit_journal()
    (reason,) = list_reasons(verify_logs(space))
    assert f"its commit {'de' * 6} is missing" in reason


@pytest.mark.parametrize("object_suffix", ["", "^{tree}", ":entries.jsonl"])
def test_missing_segment_object_is_an_error(
    world: World, space: LocalSpace, object_suffix: str
) -> None:
    for title in ("first", "second"):
        world.add_task(space, title)
        space.commit_journal()
    tip = space.objects.refs.get(format_log_ref("main", space.replica))
    delete_object(space, world.git(space.repository, "rev-parse", f"{tip}^{object_suffix}"))
    report = verify_logs(space)
    assert not report.sound
    assert "missing" in list_reasons(report)[0]


def test_truncated_object_is_an_error(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    (segment,) = space.commit_journal()
    blob = world.git(space.repository, "rev-parse", f"{segment.oid}:entries.jsonl")
    path = f"{space.repository.common_dir}/objects/{blob[:2]}/{blob[2:]}"
    os.chmod(path, 0o600)
    with open(path, "r+b") as file:
        file.truncate(20)
    assert not verify_logs(space).sound


def test_journal_that_disagrees_with_segment_is_an_error(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    space.commit_journal()
    world.add_task(space)
    space.journal.db.execute("UPDATE entry SET line = line || ' ' WHERE seq = 1")
    report = verify_logs(space)
    (reason,) = list_reasons(report)
    assert "this entry in git differs" in reason
    space.journal.db.execute("UPDATE entry SET id = ? WHERE seq = 2", ("ab" * 32,))
    assert any("its id does not match" in reason for reason in list_reasons(verify_logs(space)))


def test_gap_in_journal_is_an_error(world: World, space: LocalSpace) -> None:
    for _ in range(3):
        world.add_task(space)
    space.journal.db.execute("DELETE FROM entry WHERE seq = 2")
    (reason,) = list_reasons(verify_logs(space))
    assert "in git ends at entry 1" in reason
    assert "continues at entry 3" in reason


def test_missing_ref_is_an_error_and_newer_ref_is_a_note(world: World, space: LocalSpace) -> None:
    other = world.open_space("other")
    world.add_task(other)
    (first,) = other.commit_journal()
    world.fetch_logs(space, other)
    name = format_log_ref("main", other.replica)
    space.objects.refs.delete_refs([name])
    assert "ref of this log is missing" in list_reasons(verify_logs(space))[0]
    world.add_task(other)
    (second,) = other.commit_journal()
    world.fetch_objects(space, other)
    space.objects.refs.set_ref(name, second.oid)
    report = verify_logs(space)
    assert report.sound
    (note,) = list_reasons(report, "note")
    assert "does not point to the latest entries" in note
    assert report.entries == 1
    assert first.oid != second.oid


def test_undiscovered_log_is_verified_with_a_note(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    forger.set_ref(forger.write_segment(forger.make_lines(3)))
    report = verify_logs(space)
    assert report.sound
    assert report.entries == 3
    assert "has not been read yet" in list_reasons(report, "note")[0]


def test_unreadable_refs_are_an_error(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    with open(f"{space.repository.common_dir}/packed-refs", "w", encoding="utf-8") as file:
        file.write("complete nonsense\n")
    report = verify_logs(space)
    assert not report.sound
    assert "packed-refs" in list_reasons(report)[0]


def test_problem_list_is_truncated_without_hiding_errors(
    world: World, space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.core.log.audit.PROBLEMS_MAX", 5)
    for _ in range(20):
        space.write([PendingLine(encode_body("task.add", {"name": "ann"}, {"title": 7}))])
    space.commit_journal()
    world.add_task(space)
    space.journal.db.execute("UPDATE entry SET id = ? WHERE seq = 21", ("ab" * 32,))
    report = verify_logs(space)
    assert not report.sound
    assert len(report.problems) == 5
    assert report.more == 16


def test_memory_does_not_grow_with_the_entries(space: LocalSpace) -> None:
    def measure_peak_memory(entries: int) -> int:
        drafts = [Draft(body=TaskAdd(title="x" * 100))] * 500
        for _ in range(entries // 500):
            space.append_all(drafts, ANN)
            space.commit_journal()
        tracemalloc.start()
        try:
            assert verify_logs(space).sound
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    small = measure_peak_memory(1000)
    assert measure_peak_memory(4000) < small + 300_000


def test_copy_of_intact_store_is_sound(world: World, space: LocalSpace) -> None:
    add_candidate(space, world, files=("a",))
    space.commit_journal()
    world.close()
    target = world.directory / "elsewhere"
    shutil.copytree(space.repository.work_tree or "", target)
    from waggle.base.git.locate import find_repository

    assert verify_logs(world.open_space(find_repository(str(target), {}))).sound
