"""Invariants that must hold after every simulated queue run."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.queue.simulation import DEVICES, SimulatedRun
from tests.support.soak import IS_SOAK

from waggle.workqueue.scheduling.scheduler import compute_task_states

SIMULATED_RUNS = 100 if IS_SOAK else 2


def check_invariants(simulation: SimulatedRun) -> None:
    """Check the invariants at the end of a simulated run."""
    snapshots = [simulation.take_snapshot(device) for device in DEVICES]
    snapshot = snapshots[0]
    assert len({item.tips[-1] for item in snapshots}) == 1, "the branch differs between devices"
    states = compute_task_states(snapshot.queue_state, snapshot.branch, simulation.now_ms)
    for item in states.values():
        assert item.state in {"done", "failed", "waiting"}, (item, snapshot.branch.excluded)
        if item.state == "waiting":
            assert any(states[task].state in {"failed", "waiting"} for task in item.waits_for)
    assert simulation.passes(snapshot.tips[-1])
    done = {task for task, item in states.items() if item.state == "done"}
    assert done == {path for path in simulation.files(snapshot.tips[-1]) if path.startswith("t")}


@pytest.mark.parametrize("seed", range(SIMULATED_RUNS))
def test_branch_passes_after_a_queue_run_and_after_a_rejection(tmp_path: Path, seed: int) -> None:
    simulation = SimulatedRun(tmp_path, seed)
    simulation.run()
    check_invariants(simulation)
    check_rejection(simulation)


def check_rejection(simulation: SimulatedRun) -> None:
    """Reject the candidate with the most dependents, and check that all its lines are removed."""
    snapshot = simulation.take_snapshot("a")
    taken = {task: entry for task, entry in snapshot.branch.candidate_by_task.items() if entry}
    most = max(taken, key=lambda task: sum(task in job.needs for job in simulation.jobs.values()))
    simulation.rejected = {
        item.id: simulation.now_ms
        for item in snapshot.queue_state.candidates.values()
        if item.task == most
    }
    simulation.seen.clear()
    after = simulation.take_snapshot("b")
    assert not after.branch.blocked_reason
    files = simulation.files(after.tips[-1])
    assert most not in files
    assert not any(most in text for text in files.values())
    untouched = {
        task for task, item in taken.items() if after.branch.candidate_by_task.get(task) == item
    }
    dependents, todo = {most}, [most]
    while todo:
        item = todo.pop()
        more = {name for name, job in simulation.jobs.items() if item in job.needs} - dependents
        dependents |= more
        todo += more
    assert untouched == taken.keys() - dependents
    assert simulation.passes(after.tips[-1])
