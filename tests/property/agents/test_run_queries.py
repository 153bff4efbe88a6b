"""Queries on runs return what a plain loop over all entries finds."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from tests.support.properties.folded_views import SEEDS, open_folded_view, select_entries
from tests.support.properties.sample_ids import UNKNOWN_ID
from tests.support.properties.worlds import GeneratedWorld, shuffle_into_batches, worlds

from waggle.agents.records import runs
from waggle.agents.records.rival_runs import find_task_writer_was_racing_on
from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.core.state.task_entries import TaskAdd

pytestmark = pytest.mark.slow


@given(worlds(TaskAdd, RunPlan, RunEnd), SEEDS)
def test_races_are_found_by_their_runs(world: GeneratedWorld, seed: int) -> None:
    plans = select_entries(world.entries, RunPlan)
    first = {(entry.replica, body.task, body.slot): entry for entry, body in reversed(plans)}
    ended = {
        (entry.replica, body.task, body.slot): entry
        for entry, body in select_entries(world.entries, RunEnd)
    }
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for at in {entry.at + more for entry in world.entries for more in (-1, 0)}:
            for replica in {log.replica for log in world.logs}:
                during = [
                    (entry.at, run[1])
                    for run, entry in first.items()
                    if run[0] == replica and run in ended and entry.at <= at <= ended[run].at
                ]
                found = find_task_writer_was_racing_on(view.db, f"{replica}/ann", at)
                assert found == (max(during)[1] if during else None)
                assert find_task_writer_was_racing_on(view.db, f"{replica}/nobody", at) is None
        tried = runs.list_worker_runs(view.db)
        assert [(item.replica, item.task, item.slot, item.based_on) for item in tried] == [
            (*run, entry.body.on)
            for run, entry in sorted(first.items(), key=lambda item: (item[1].at, item[0]))
            if isinstance(entry.body, RunPlan) and entry.body.on is not None
        ]
        for task in {body.task for _, body in plans} | {UNKNOWN_ID}:
            matching = [(entry, body) for entry, body in plans if body.task == task]
            names = {f"{entry.replica}/{body.name}" for entry, body in matching}
            assert sorted(runs.list_task_agents(view.db, task)) == sorted(names)
            slots = {(entry.replica, body.slot) for entry, body in matching}
            assert len(runs.list_runs(view.db, task)) == len(slots)
            for log in world.logs:
                own = {slot for replica, slot in slots if replica == log.replica}
                assert [item.slot for item in runs.list_runs(view.db, task, log.replica)] == sorted(
                    own
                )
                assert runs.list_planned_tasks(view.db, log.replica).count(task) == bool(own)
                for slot in range(4):
                    assert bool(runs.get_plan_timestamp(view.db, task, log.replica, slot)) == (
                        slot in own
                    )
