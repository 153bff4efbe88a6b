"""What a queue leaves on disk, and what `waggle clean` frees of it."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator

import pytest
from tests.support.queue.gate_project import TEST, Project, project

from waggle.agents.races.disk_usage import pack_visible_objects
from waggle.base.git.locate import find_repository
from waggle.core.log.space import LocalSpace
from waggle.interfaces import system
from waggle.interfaces.registry import REGISTRY
from waggle.isolation.sandbox.object_snapshot import SNAPSHOT_DIR, snapshot_loose_objects
from waggle.testrunner.suites import note_cache
from waggle.workqueue.workers.worker import Worker
from waggle.workqueue.workers.worker_setup import WorkerSummary

__all__ = ["project"]


@pytest.fixture
def space(project: Project) -> Iterator[LocalSpace]:
    project.json("init")
    repository = find_repository(str(project.repo_root), {})
    with LocalSpace(repository, "main", REGISTRY, system.create_runtime()) as opened:
        yield opened


def test_directories_go_when_a_task_ends_and_transcripts_once_it_has_landed(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    finish, snapshots = vars(Worker)["_finish"], []

    async def look_and_finish(worker: Worker) -> WorkerSummary:
        snapshots.extend(project.worktrees.glob("*/worker-1/" + "[0-9a-f]" * 16))
        return await finish(worker)

    monkeypatch.setattr(Worker, "_finish", look_and_finish)
    (project.repo_root / ".git/info/exclude").write_text("ideas.txt\n*.o\n")
    project.change({"a.md": "x"})
    project.change({"b.md": "x", "ideas.txt": "saved nowhere else", "built.o": "x"})
    project.work("--test", TEST)
    (ideas,) = project.worktrees.rglob("ideas.txt")
    assert snapshots == [ideas.parents[2]]
    assert list(ideas.parent.iterdir()) == [ideas]
    kept = project.json("clean", "--yes")["races"]
    assert ["has not landed" in task["stays"] for task in kept] == [True, True]
    project.json("land")
    unsaved, freed = project.json("clean", "--yes")["races"]
    assert "ideas.txt" in unsaved["stays"]
    assert ideas.exists()
    assert not (project.repo_root / ".git/waggle/runs" / freed["task"][:16]).exists()
    assert "`waggle clean` has deleted" in project.waggle("transcript", freed["task"]).out


def test_notes_are_capped_and_cleaned_unless_a_runner_may_need_them(
    project: Project, space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    def list_names() -> str:
        return "".join(sorted(name[0] for name in os.listdir(space.get_run_path(""))))

    lease = note_cache.NoteLease(space)
    for age_s, letter in enumerate("abc"):
        lease.create(letter * 16)
        os.utime(space.get_run_path(letter * 16), (age_s, age_s))
    lease.track_files("b" * 16, [space.get_run_path("b" * 16)])
    other_space = project.repo_root / ".git/waggle/runs" / ("f" * 16)
    other_space.mkdir()
    (other_space / "run-1.log").touch()
    lease.renew("a" * 16)
    lease.renew("c" * 16)
    monkeypatch.setattr(note_cache, "CACHED_NOTES_MAX", 1)
    note_cache.prune_notes(space)
    assert lease.has_lost_files("b" * 16)
    (other_space.with_name("a" * 16) / "run.log").write_text("x" * 5000)
    assert project.json("clean", "--yes")["cached_in_use"]
    assert list_names() == "acf"
    del lease
    project.json("clean", "--yes")
    assert list_names() == "f"


@pytest.mark.parametrize("setting", ["gc.auto 1", "gc.auto 0", "maintenance.auto no"])
def test_packing_loses_no_object_and_shows_none_to_a_rival(
    project: Project, space: LocalSpace, setting: str
) -> None:
    objects, race = project.repo_root / ".git/objects", project.worktrees / "race"
    race.mkdir(parents=True)
    project.git("config", "gc.auto", "1")
    project.git("config", *setting.split())
    old = project.git("commit-tree", "HEAD^{tree}", "-m", "unreferenced").strip()
    os.utime(objects / old[:2] / old[2:], (0, time.time() - 60))
    snapshot_loose_objects(str(objects), str(race / SNAPSHOT_DIR))
    rival = project.git("commit-tree", "HEAD^{tree}", "-m", "rival").strip()
    pack_visible_objects(space, str(project.worktrees))
    assert (objects / old[:2] / old[2:]).exists() == (setting != "gc.auto 1")
    assert (objects / rival[:2] / rival[2:]).exists()
    assert "unreferenced" in project.git("cat-file", "-p", old)
