"""Many processes in one repository and two other clones edit tasks while all of them sync."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest
from tests.conftest import git
from tests.support.soak import IS_SOAK
from tests.support.state.task_oracle import TaskOracle
from tests.support.state.task_worker import Job

from waggle.base.git.locate import find_repository
from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.core.log.format.entry import Agent, Entry
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.store_creation import initialize_store
from waggle.core.state import claims, tasks
from waggle.core.state.task_entries import FIELDS, KINDS, TaskAdd, TaskEdit
from waggle.core.sync.git_sync import GitSync
from waggle.interfaces import system
from waggle.interfaces.registry import REGISTRY

PROCESSES = 20 if IS_SOAK else 8
OPERATIONS = 20
WORKER = Path(__file__).parents[3] / "support" / "state" / "task_worker.py"
KIND_OF = {"add": "task.add", "edit": "task.edit", "done": "task.edit", "remove": "task.remove"}


@pytest.fixture
def tally(request: pytest.FixtureRequest) -> Iterator[Counter[str]]:
    """Collect counts for the summary at the end of the test session (tests/conftest.py)."""
    counts: Counter[str] = Counter()
    yield counts
    request.node.user_properties.append(("tally: the task set", dict(counts)))


class Clones:
    """Three repositories with open stores that share one bare remote."""

    def __init__(self, directory: Path) -> None:
        hub = directory / "hub.git"
        git(directory, "init", "-q", "--bare", str(hub))
        self.remote = Remote(name="hub", location=str(hub), cache_key="hub", prefix="refs/waggle")
        self.spaces = []
        for name in ("many", "left", "right"):
            git(directory, "init", "-q", name)
            repository = find_repository(str(directory / name), {})
            initialize_store(repository, system.create_runtime())
            self.spaces.append(LocalSpace(repository, "main", REGISTRY, system.create_runtime()))

    def sync(self) -> None:
        """Sync each store with the remote once."""
        for space in self.spaces:
            self._sync_space(space)

    def _sync_space(self, space: LocalSpace) -> None:
        transport = Transport(space.repository.common_dir, os.environ, 60)
        (exchanged,) = GitSync(space, transport).sync([self.remote]).remotes
        assert not exchanged.trouble, exchanged

    def keep_syncing(self, number: int, stop: threading.Event) -> int:
        """Sync one store repeatedly until `stop` is set; return the number of rounds."""
        with LocalSpace(
            self.spaces[number].repository, "main", REGISTRY, system.create_runtime()
        ) as space:
            rounds = 0
            while not stop.wait(0.05):
                self._sync_space(space)
                rounds += 1
        return rounds

    def close(self) -> None:
        for space in self.spaces:
            space.close()


@pytest.fixture
def clones(tmp_path: Path) -> Iterator[Clones]:
    repositories = Clones(tmp_path)
    yield repositories
    repositories.close()


def start_workers(jobs: list[Job]) -> Iterator[subprocess.Popen[str]]:
    """Start the worker processes, which wait until all of them are ready."""
    for job in jobs:
        argv = [sys.executable, str(WORKER), msgspec.json.encode(job).decode()]
        yield subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )


def run_workers(jobs: list[Job], clones: Clones, tally: Counter[str]) -> list[dict[str, str]]:
    """Run the workers while the stores sync; return the acknowledged operations."""
    workers = list(start_workers(jobs))
    try:
        for worker in workers:
            assert worker.stdout is not None
            assert worker.stdout.readline() == "ready\n", worker.communicate()
        for worker in workers:
            assert worker.stdin is not None
            worker.stdin.write("go\n")
            worker.stdin.flush()
        stop = threading.Event()
        with ThreadPoolExecutor() as pool:
            syncing = [pool.submit(clones.keep_syncing, n, stop) for n in range(3)]
            try:
                outputs = [worker.communicate() for worker in workers]
            finally:
                stop.set()
        tally["syncs meanwhile"] += sum(item.result() for item in syncing)
        assert [worker.returncode for worker in workers] == [0] * len(workers), outputs
    finally:
        for worker in workers:
            if worker.poll() is None:
                worker.kill()
            worker.communicate()
    return [json.loads(line) for out, _ in outputs for line in out.splitlines()]


def list_entries(space: LocalSpace) -> list[Entry]:
    """Return all accepted entries of `space`."""
    return space.get_accepted_entries().read_new_entries({})


@pytest.mark.long
def test_no_edit_is_lost_and_all_replicas_agree(clones: Clones, tally: Counter[str]) -> None:
    many, left, right = clones.spaces
    for number in range(6):
        many.append(Draft(body=TaskAdd(title=f"task {number}")), Agent(name="ann"))
    clones.sync()
    clones.sync()
    spaces = [many] * PROCESSES + [left, right]
    jobs = [
        Job(directory=str(job_space.repository.work_tree), name=f"agent {n}", seed=n,
            operations=OPERATIONS)
        for n, job_space in enumerate(spaces)
    ]  # fmt: skip
    acknowledgements = run_workers(jobs, clones, tally)
    assert len(acknowledgements) == OPERATIONS * len(jobs), "every operation was answered"
    tally.update(f"operations: {item['op']}" for item in acknowledgements)
    clones.sync()
    clones.sync()

    assert len({space.compute_digest()[2] for space in clones.spaces}) == 1
    entries_by_id = {entry.id: entry for entry in list_entries(many)}
    assert {item["entry"] for item in acknowledgements if item.get("entry")} <= entries_by_id.keys()
    for kind in set(KIND_OF.values()):
        acknowledged = sum(KIND_OF.get(item["op"]) == kind for item in acknowledgements)
        extra = 6 if kind == TaskAdd.KIND else 0
        assert (
            len([e for e in entries_by_id.values() if kind == e.body.KIND]) == acknowledged + extra
        ), kind
    tally["entries"] += sum(isinstance(entry.body, KINDS) for entry in entries_by_id.values())

    model, now_ms = TaskOracle(entries_by_id.values()), system.now_ms()
    ignored = {
        item for e in entries_by_id.values() if isinstance(e.body, TaskEdit) for item in e.body.over
    }
    for space in clones.spaces:
        task_fields = [tasks.read_task_fields(space.refresh_view(), task) for task in model.adds]
        heads = {
            head.id for fields in task_fields for name in FIELDS for head in fields[name].heads
        }
        edits = {entry.id for entry in entries_by_id.values() if isinstance(entry.body, TaskEdit)}
        assert edits <= heads | ignored, "an edit stands, or another one names it"
        for task in model.adds:
            fields = tasks.read_task_fields(space.refresh_view(), task)
            conflicts = [name for name in FIELDS if fields[name].has_conflict]
            assert conflicts == model.list_conflicts(task)
            active_claims = [
                claim.id for claim in claims.list_active_claims(space.refresh_view(), task, now_ms)
            ]
            assert active_claims == [entry.id for entry in model.list_active_claims(task, now_ms)]
    tally["conflicts shown"] += sum(len(model.list_conflicts(task)) for task in model.adds)
    assert any(model.list_conflicts(task) for task in model.adds), "agents that see nothing collide"
