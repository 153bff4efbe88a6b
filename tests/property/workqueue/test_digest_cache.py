"""The stored digests of chosen answers never change what a reader finds."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import pytest
from tests.conftest import TALLY, World
from tests.support.properties.question_devices import Device
from tests.support.properties.question_simulation import Action
from tests.support.properties.question_simulation import QuestionSimulation as Simulation
from tests.support.soak import IS_SOAK

from waggle.core.log.view import digest_cache
from waggle.core.state.cycles import find_cycle_through
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import read_task_fields
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.finished_questions import divide_questions

SEEDS_PER_TEST = 6
STEPS = 40
ACTIONS: dict[Action, int] = {
    Simulation.work: 20,
    Simulation.choose_without_state: 10,
    Simulation.end_attempt: 6,
    Simulation.run_chain: 2,
    Simulation.add_question: 2,
    Simulation.overtake_dependency: 3,
    Simulation.sync: 25,
    Simulation.change_partition: 2,
    Simulation.approve: 6,
    Simulation.reject: 6,
    Simulation.edit_text: 5,
    Simulation.edit_dependencies: 7,
    Simulation.remove: 2,
    Simulation.change_trust: 6,
}
SITUATIONS = {
    "cycle",
    "missing dependency",
    "removed",
    "row outdated",
    "row valid",
    "row volatile",
    "finished",
    "done but unfinished",
}


@contextmanager
def _hide_cache() -> Iterator[None]:
    """Make readers find an empty cache, and leave the real one as it is."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(digest_cache, "read_state", lambda _db: None)
        patch.setattr(digest_cache, "find_digest", lambda _db, _task: None)
        patch.setattr(digest_cache, "save_digests", lambda *_arguments: False)
        yield


def _compare_reads(simulation: Simulation, device: Device) -> None:
    """Read some questions in any order with one reader, and each with a new uncached one."""
    random = simulation.random
    tasks = device.list_tasks(simulation.questions)
    known = {task.id for task in tasks}
    db = device.space.view.db
    rows = {task.id: digest_cache.find_digest(db, task.id) for task in tasks}
    reader = AnswerReader(device.space)
    for task in random.sample(tasks, random.randint(0, len(tasks))):
        with _hide_cache():
            expected = AnswerReader(device.space).read_decision(task)
        digest = expected.chosen.result if expected.chosen else ""
        if random.random() < 0.5:
            assert reader.read_digest(task).digest == digest
        else:
            assert reader.read_decision(task) == expected
        if row := rows[task.id]:
            simulation.reached["row valid" if row.digest == digest else "row outdated"] += 1
            simulation.reached["row volatile"] += row.is_volatile
        simulation.reached["cycle"] += bool(find_cycle_through(db, task.id))
        simulation.reached["missing dependency"] += not known.issuperset(task.body.depends)
        simulation.reached["removed"] += not task.visible


def _compare_finished_questions(simulation: Simulation, device: Device) -> None:
    """Check that a question counts as finished only if reading it would find nothing to do."""
    finished = divide_questions(device.space).finished
    with _hide_cache():
        assert divide_questions(device.space).finished == finished
        for task in device.list_tasks(sorted(finished)):
            decision = AnswerReader(device.space).read_decision(task)
            stored = get_task_state_candidate(read_task_fields(device.space.view.db, task.id))
            assert decision.chosen is not None
            assert (decision.chosen.id, decision.conflict) == (stored, "")
    done = {task.id for task in device.list_tasks(simulation.questions) if task.state == "done"}
    simulation.reached["finished"] += len(finished)
    simulation.reached["done but unfinished"] += len(done - finished)


def _run_history(world: World, seed: int, patch: pytest.MonkeyPatch) -> Counter[str]:
    simulation = Simulation(world, seed, patch, trusted=1 + seed % 3)
    simulation.has_oracle = False
    first = simulation.devices[0]
    for terms in ({}, {"lead": 1}, {}):  # these are decided quickly, so that chains have answers
        simulation.act(first, partial(Simulation.add_question, terms=terms))
        simulation.act(first, Simulation.work)
    simulation.sync_all()
    for step in range(STEPS):
        device = simulation.run_step(ACTIONS)
        _compare_reads(simulation, device)
        if step % 3 == 0:  # this fills the cache, which the other reads must also find incomplete
            _compare_finished_questions(simulation, device)
    simulation.sync_all()
    for device in simulation.devices:
        _compare_reads(simulation, device)
    world.close()
    return simulation.reached


@pytest.mark.parametrize("batch", range(50 if IS_SOAK else 1))
def test_cached_reads_equal_uncached_ones(
    batch: int, world: World, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    reached: Counter[str] = Counter()
    for seed in range(batch * SEEDS_PER_TEST, (batch + 1) * SEEDS_PER_TEST):
        try:
            reached += _run_history(world, seed, monkeypatch)
        except Exception as error:
            error.add_note(f"The seed was {seed}.")
            raise
    counts = {situation: reached[situation] for situation in SITUATIONS}
    request.node.user_properties.append((f"{TALLY}situations of the digest cache", counts))
    if batch == 0:
        assert all(counts.values()), counts
