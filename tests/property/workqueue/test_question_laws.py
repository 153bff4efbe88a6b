"""No question is completed without its condition, and devices that have synced name one answer."""

from __future__ import annotations

from collections import Counter
from functools import partial

import pytest
from tests.conftest import TALLY, World
from tests.support.properties.question_devices import Device
from tests.support.properties.question_oracle import get_chosen_sample
from tests.support.properties.question_simulation import FAILS_THE_CHECK, Action
from tests.support.properties.question_simulation import QuestionSimulation as Simulation
from tests.support.soak import IS_SOAK

from waggle.core.log.format.entry import Entry
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import Task, read_task_fields
from waggle.core.votes import candidates
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.steps import find_counting_conflicts

SEEDS_PER_TEST = 27
STEPS = 40
HEALING_ROUNDS_MAX = 12
ACTIONS: dict[Action, int] = {
    Simulation.work: 30,
    Simulation.add_sample: 8,
    Simulation.end_attempt: 8,
    Simulation.run_chain: 4,
    Simulation.add_question: 3,
    Simulation.sync: 22,
    Simulation.change_partition: 4,
    Simulation.record_states: 3,
    Simulation.vote: 5,
    Simulation.approve: 2,
    Simulation.reject: 4,
    Simulation.edit_text: 3,
}
CONTEST_ACTIONS: dict[Action, int] = {
    Simulation.work: 10,
    Simulation.add_sample: 2,
    Simulation.sync: 2,
    Simulation.vote: 1,
}
"""For histories in which the count of a single question fails, and judges vote on each device."""
CONTEST_STEPS = 9
INDECISIVE_HABITS = ("approves", "approves", "rejects", "first", "crashes", "prefers 42")
CONTEST_TERMS = (
    {"lead": 3, "attempts": 3},
    {"lead": 2, "attempts": 2},
    {"lead": 3, "attempts": 3, "check": "verify"},
)
SITUATIONS = {
    "approved by a person",
    "ballot owed",
    "check fails",
    "check without a verdict",
    "chosen by the check",
    "chosen by the judge",
    "chosen by the lead",
    "chosen by the lead and the check",
    "chosen by the ranking",
    "conflicting counts",
    "decide raises",
    "decide returns its second step",
    "failed run",
    "judge crashes",
    "judge first",
    "killed after ballot.request",
    "killed after choice",
    "left to a person",
    "malformed sample",
    "reopened",
}


def _check_write(simulation: Simulation, device: Device, entry: Entry) -> None:
    """Judge a choice or a state on the entries that `device` has as it writes `entry`."""
    if sample := get_chosen_sample(entry):
        condition = simulation.build_oracle(device).justify_choice(sample)
        simulation.reached[f"chosen by {condition}"] += 1
        if "check" in condition:
            assert simulation.samples[sample].conclusion != FAILS_THE_CHECK
    elif isinstance(entry.body, TaskEdit) and entry.body.state == "done":
        answer = simulation.build_oracle(device).find_answer(entry.body.task)
        assert answer is not None
        assert simulation.samples[entry.body.result or ""].conclusion == answer
    elif isinstance(entry.body, TaskEdit) and entry.body.state == "open":
        simulation.reached["reopened"] += 1
    elif isinstance(entry.body, TaskEdit) and entry.body.state == "dropped":
        simulation.reached["replaced"] += 1
        assert not simulation.build_oracle(device).list_sources(entry.body.task)


def _check_answers(simulation: Simulation, device: Device) -> None:
    """Compare the answers and conflicts that `device` reports with the oracle's."""
    oracle = simulation.build_oracle(device)
    reader = AnswerReader(device.space)
    for task in device.list_tasks(simulation.questions):
        decision = reader.read_decision(task)
        answer = simulation.samples[decision.chosen.id].conclusion if decision.chosen else None
        assert answer == oracle.find_answer(task.id)
        assert len(decision.tally.authors) == len(oracle.list_current_samples(task.id))
        if oracle.find_approved(task.id):
            simulation.reached["approved by a person"] += 1
            assert not decision.conflict
        elif task.body.lead or task.body.schema:
            has_conflict = len(set(oracle.list_chosen(task.id))) > 1
            simulation.reached["conflicting counts"] += has_conflict
            assert bool(decision.conflict) == has_conflict
        if answer is None and oracle.is_ballot_owed(task.id):
            simulation.reached["ballot owed"] += 1
            assert decision.hold


def _describe_answers(simulation: Simulation, device: Device) -> list[object]:
    reader = AnswerReader(device.space)
    described: list[object] = []
    for task in device.list_tasks(simulation.questions):
        decision = reader.read_decision(task)
        described.append((decision.chosen and decision.chosen.id, decision.conflict, decision.hold))
    return described


def _check_agreement(simulation: Simulation) -> None:
    """Sync all devices. They must then have every sample, and name the same answers."""
    simulation.sync_all()
    first = simulation.devices[0]
    for device in simulation.devices:
        _check_answers(simulation, device)
        assert _describe_answers(simulation, device) == _describe_answers(simulation, first)
        assert find_counting_conflicts(device.space) == find_counting_conflicts(first.space)
        stored: set[str] = set()
        for task in simulation.questions:
            stored.update(candidates.get_ids_by_number(device.space.view.db, task).values())
        assert stored == simulation.samples.keys()
    _check_conflicts_are_reported(simulation, first)


def _check_conflicts_are_reported(simulation: Simulation, device: Device) -> None:
    oracle = simulation.build_oracle(device)
    reported = find_counting_conflicts(device.space).keys()
    rivals: dict[str, list[str]] = {}
    for task in device.list_tasks(simulation.questions):
        if task.body.lead:
            rivals.setdefault(task.body.step or task.id, []).append(task.id)
    for tasks in rivals.values():
        chosen = {conclusion for task in tasks for conclusion in oracle.list_chosen(task)}
        if not any(map(oracle.find_approved, tasks)):
            assert reported.isdisjoint(tasks) == (len(chosen) < 2)


def _list_worker_questions(simulation: Simulation, device: Device) -> list[Task]:
    return [task for task in device.list_tasks(simulation.questions) if not task.body.step]


def _check_progress(simulation: Simulation) -> None:
    """Let one healthy device work. It must decide each question, or leave it to a person."""
    simulation.is_healthy = True
    device = simulation.random.choice(simulation.devices)
    for _ in range(HEALING_ROUNDS_MAX):
        writes = len(device.writes)
        for task in _list_worker_questions(simulation, device):
            simulation.act(device, partial(Simulation.work, task=task))
        if any(task.body.step for task in device.list_tasks(simulation.questions)):
            simulation.act(device, Simulation.run_chain)
        simulation.act(device, Simulation.record_states)
        if len(device.writes) == writes:
            break
    else:
        pytest.fail("the device never stops writing")
    reader = AnswerReader(device.space)
    for task in _list_worker_questions(simulation, device):
        decision = reader.read_decision(task)
        stored = get_task_state_candidate(read_task_fields(device.space.view.db, task.id))
        assert stored == (decision.chosen.id if decision.chosen else None)
        assert (task.state == "done") == (decision.chosen is not None)
        if decision.chosen is None:
            simulation.reached["left to a person"] += 1
            proposal = decision.propose()
            assert proposal.action is QuestionAction.ASK_PERSON, proposal.reason
            assert proposal.reason


def _run_history(world: World, seed: int, patch: pytest.MonkeyPatch) -> Counter[str]:
    simulation = Simulation(world, seed, patch)
    for device in simulation.devices:
        device.before_write = partial(_check_write, simulation)
    first = simulation.devices[0]
    is_contest = seed % 3 > 0
    if is_contest:
        terms = simulation.random.choice(CONTEST_TERMS)
        simulation.act(first, partial(Simulation.add_question, terms=terms))
        simulation.act(first, Simulation.add_sample)
        simulation.act(first, Simulation.add_sample)
        simulation.judge_habits = INDECISIVE_HABITS
    else:
        simulation.act(first, Simulation.add_question)
        simulation.act(first, Simulation.add_question)
    simulation.sync_all()
    for _ in range(CONTEST_STEPS if is_contest else STEPS):
        device = simulation.run_step(CONTEST_ACTIONS if is_contest else ACTIONS)
        if simulation.random.random() < 0.5:  # a read changes the cache, so some steps have none
            _check_answers(simulation, device)
    _check_agreement(simulation)
    _check_progress(simulation)
    _check_agreement(simulation)
    world.close()
    return simulation.reached


@pytest.mark.parametrize("batch", range(50 if IS_SOAK else 1))
def test_questions_are_completed_only_by_their_condition(
    batch: int, world: World, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    reached: Counter[str] = Counter()
    for seed in range(batch * SEEDS_PER_TEST, (batch + 1) * SEEDS_PER_TEST):
        try:
            reached += _run_history(world, seed, monkeypatch)
        except Exception as error:
            error.add_note(f"The seed was {seed}.")
            raise
    request.node.user_properties.append((f"{TALLY}situations of questions", dict(reached)))
    if batch == 0:
        assert not SITUATIONS - reached.keys()


@pytest.mark.parametrize("seed", [237, 987])
def test_chosen_answer_is_stored_again_after_a_concurrent_rejection_of_another(
    seed: int, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    # In these histories, a device has stored its answer twice before the rejection reaches it.
    reached = _run_history(world, seed, monkeypatch)
    assert reached["reopened"]
