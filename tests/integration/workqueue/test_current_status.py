"""Readers get the queue's current states whatever its cache holds, or say that they cannot."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest
from tests.conftest import World
from tests.support.attention import open_context
from tests.support.queue.project_life import ProjectLife

from waggle.base.git.removed_commits import record_removed_commits
from waggle.base.utils import local_files
from waggle.core.ledger.requests import OFFERS_FILE
from waggle.core.state.claims import TaskClaim, TaskRenew
from waggle.core.state.facts import FactAssert
from waggle.core.state.members import Join
from waggle.core.state.task_stage import FINISHED_STAGES
from waggle.core.state.tasks import find_task, list_tasks_by_id
from waggle.interfaces.commands.attention.reader import read_attention
from waggle.interfaces.commands.states.queue_state import (
    explain_unknown_states,
    read_queue_statuses,
    read_queue_tasks,
    read_queues,
)
from waggle.interfaces.commands.states.stage_reader import read_stage, read_stage_after_write
from waggle.interfaces.commands.tasks.output import build_task_rows
from waggle.workqueue.integration.work_settings import WorkSettings, save_settings
from waggle.workqueue.records.notices import NoticeSent
from waggle.workqueue.scheduling import offline_status, status_cache


@pytest.fixture
def life(world: World) -> ProjectLife:
    return ProjectLife(world)


@pytest.fixture
def rebuild(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Count the rebuilds that readers make."""
    derive = Mock(wraps=offline_status.derive_status)
    monkeypatch.setattr(offline_status, "derive_status", derive)
    return derive


def list_stages(life: ProjectLife) -> list[str]:
    """Return the stage of each task or that it is unknown, as a new process reads it."""
    space = life.world.open_space(life.repository)
    rows = build_task_rows(
        open_context(space), [find_task(space.refresh_view(), task) for task in life.tasks]
    )
    assert all(row.stage == "waiting" for row in rows if row.unknown)
    actors = read_attention(open_context(space)).next_actors
    unfinished = {row.id for row in rows if row.stage not in {*FINISHED_STAGES, "dropped"}}
    assert {task for actor in actors for task in actor.tasks} == unfinished
    return ["unknown" if row.unknown else row.stage for row in rows]


def explain_unknown(life: ProjectLife, task: str) -> str:
    return explain_unknown_states(life.space, read_queues(life.space), [task])[task]


def delete_caches(life: ProjectLife) -> None:
    for name in ("branch.json", "states/branch.json"):
        Path(life.space.store_dir, name).unlink(missing_ok=True)


def test_a_reader_derives_what_a_worker_does_and_changes_nothing(life: ProjectLife) -> None:
    life.publish(life.add(), "shared")
    life.publish(life.add(), "shared")
    life.publish(in_review := life.add(review=True))
    life.add(depends=(in_review,))
    before = life.space.compute_digest(), life.git("for-each-ref"), life.git("count-objects", "-v")
    assert list_stages(life) == ["accepted", "ready", "in review", "ready"]
    (derived,) = read_queue_statuses(life.space)
    after = life.space.compute_digest(), life.git("for-each-ref"), life.git("count-objects", "-v")
    assert after == before
    life.take_snapshot()
    stored = status_cache.load_status(life.space.store_dir)
    assert stored is not None
    assert (derived.tasks, derived.tips) == (stored.tasks, stored.tips)


def test_deleted_caches_change_no_state(life: ProjectLife) -> None:
    life.publish(life.add())
    life.land()
    life.publish(life.add(review=True))
    life.refresh()
    assert list_stages(life) == ["landed", "in review"]
    delete_caches(life)
    assert list_stages(life) == ["landed", "in review"]


def test_unrelated_entries_cause_no_rebuild(life: ProjectLife, rebuild: Mock) -> None:
    life.publish(life.add())
    claim = life.append(TaskClaim(task=life.add(), lease_s=60))
    life.take_snapshot()
    for body in (
        Join(),
        FactAssert(entity="hive", attribute="size", value="3"),
        NoticeSent(subject="goal"),
        TaskRenew(claim=claim, lease_s=3000),
    ):
        life.append(body)
    life.space.commit_journal()
    life.world.clock.advance_ms(2_000_000)
    assert list_stages(life) == ["accepted", "claimed"]
    assert rebuild.call_count == 0
    life.world.clock.advance_ms(2_000_000)
    assert read_queue_tasks(life.space)[life.tasks[1]].state == "ready"


def test_each_input_causes_one_rebuild(life: ProjectLife, rebuild: Mock) -> None:
    life.publish(life.add())
    life.take_snapshot()
    store_dir = life.space.store_dir
    changes = (
        life.add,
        lambda: life.commit("main", "Outside"),
        lambda: save_settings(store_dir, WorkSettings(tests=("false",))),
        lambda: Path(store_dir, OFFERS_FILE).write_text("# none yet\n"),
        lambda: record_removed_commits(store_dir, {"1" * 40}),
    )
    for count, change in enumerate(changes, 1):
        change()
        list_stages(life)
        list_stages(life)
        assert rebuild.call_count == count


def test_a_store_that_cannot_be_written_is_rebuilt_once(
    life: ProjectLife, rebuild: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(local_files, "write_cache_file", Mock())
    life.publish(task := life.add())
    assert [read_stage(life.space, task) for _ in range(3)] == ["accepted"] * 3
    assert rebuild.call_count == 1


def test_no_queue_is_built_for_plain_or_new_tasks(life: ProjectLife, rebuild: Mock) -> None:
    life.add(depends=(life.add(),))
    assert list_stages(life) == ["ready", "waiting"]
    life.publish(life.tasks[0])
    added = life.add()
    (task,) = list_tasks_by_id(life.space.refresh_view(), [added])
    assert read_stage_after_write(life.space, task) == "ready"
    assert rebuild.call_count == 0


def test_a_write_reports_the_stage_that_a_list_shows(life: ProjectLife) -> None:
    Path(life.space.store_dir, OFFERS_FILE).write_text('[mail]\nrun = ["true"]\n')
    life.publish(accepted := life.add())
    life.publish(in_review := life.add(review=True))
    life.add(depends=(accepted,))
    life.add(depends=(life.add(depends=(in_review,)),))
    life.add(parent=life.add(parent=accepted))
    life.add(assignee="mail")
    life.append(TaskClaim(task=life.add(), lease_s=600))
    life.edit(life.add(), state="done")
    tasks = {task.id: task for task in list_tasks_by_id(life.space.refresh_view(), life.tasks)}
    reported = [read_stage_after_write(life.space, tasks[task]) for task in life.tasks]
    assert reported == list_stages(life)
    assert {"accepted", "in review", "on hold", "waiting", "claimed", "done"} <= {*reported}


def test_a_worker_still_records_a_landing_that_a_reader_saw_first(life: ProjectLife) -> None:
    for _ in range(2):
        life.publish(life.add())
    life.git("update-ref", "refs/heads/main", life.refresh().tip)
    assert list_stages(life) == ["landed", "landed"]
    assert not life.space.read_snapshot().has_entries("branch")
    life.refresh()
    assert life.space.read_snapshot().has_entries("branch")


def test_a_task_for_another_branch_is_read_from_that_queue(life: ProjectLife) -> None:
    life.git("branch", "release")
    life.publish(life.add(onto="release", review=True))
    lost = life.add(onto="gone")
    assert list_stages(life) == ["in review", "unknown"]
    assert "`waggle next --onto gone`" in explain_unknown(life, lost)


def test_a_candidate_without_its_files_is_unknown_until_they_arrive(life: ProjectLife) -> None:
    life.publish(task := life.add(), "new")
    life.add(depends=(task,))
    life.add()
    blob = life.git("rev-parse", ":new")
    content = life.git("cat-file", "blob", blob)
    objects = Path(life.repository.common_dir, "objects")
    for path in (objects / blob[:2] / blob[2:], *objects.glob("pack/*")):
        path.unlink()
    assert list_stages(life) == ["unknown", "unknown", "ready"]
    assert "have not reached this device" in explain_unknown(life, task)
    life.git("hash-object", "-w", "--stdin", data=f"{content}\n")
    assert list_stages(life) == ["accepted", "ready", "ready"]


def test_without_the_target_only_what_the_log_decides_is_known(life: ProjectLife) -> None:
    life.publish(task := life.add())
    life.edit(life.add(), state="done")
    life.edit(life.add(), state="dropped")
    life.publish(marked_as_done := life.add())
    life.edit(marked_as_done, state="done")
    life.git("update-ref", "-d", "refs/heads/main")
    assert list_stages(life) == ["unknown", "done", "dropped", "unknown"]
    assert read_queue_statuses(life.space) == []
    assert "no commit of the target branch" in explain_unknown(life, task)
