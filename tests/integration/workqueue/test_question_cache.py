"""A snapshot that keeps questions from the last one equals a snapshot that loads every task."""

from __future__ import annotations

import os
import random
from functools import partial

import pytest
from tests.conftest import World
from tests.support.properties.question_devices import Device
from tests.support.properties.question_simulation import Action
from tests.support.properties.question_simulation import QuestionSimulation as Simulation
from tests.support.queue.project_life import TESTS, WORKER, ProjectLife
from tests.support.soak import IS_SOAK

from waggle.agents.records.agent_questions import RunAnswer, RunQuestion
from waggle.agents.records.runs import RunEnd, RunPlan, list_runs
from waggle.agents.records.steering import AgentMessage, AgentStop
from waggle.base.errors import NotAllowedError
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view import mentions
from waggle.core.log.view.trust import Trust
from waggle.core.state import claims, task_lists
from waggle.core.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.tasks import find_task
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.winners.answer_states import record_answer_states
from waggle.core.winners.chosen_answers import hash_task_text
from waggle.core.winners.samples import build_sample
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.integration import loader
from waggle.workqueue.records.goals import GoalRound
from waggle.workqueue.records.targets import TargetMove
from waggle.workqueue.records.task_sets import TaskSetAdd, TaskSetWithdraw
from waggle.workqueue.scheduling import joining
from waggle.workqueue.scheduling.question_cache import QuestionCache
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.scheduling.task_states import StateRecorder

SEEDS = range(100) if IS_SOAK else (0, 7, 13, 15)


def allow_refusal(action: Action, simulation: Simulation, device: Device) -> None:
    """Run `action`, which may involve a step or a device that is not trusted."""
    try:
        action(simulation, device)
    except* NotAllowedError:
        simulation.reached["refused"] += 1


ACTIONS: dict[Action, int] = {
    Simulation.add_question: 10,
    Simulation.add_sample: 12,
    Simulation.work: 10,
    Simulation.choose_without_state: 5,
    partial(allow_refusal, Simulation.run_chain): 3,
    partial(allow_refusal, Simulation.overtake_dependency): 3,
    Simulation.sync: 25,
    Simulation.change_partition: 2,
    Simulation.vote: 4,
    Simulation.approve: 4,
    Simulation.reject: 6,
    Simulation.edit_text: 5,
    Simulation.edit_dependencies: 8,
    Simulation.remove: 2,
    Simulation.change_trust: 3,
}
TERMS = ({}, {"attempts": 3}, {"lead": 2, "attempts": 2}, {"lead": 2}, {"review": True})


class Refresher:
    """Takes the snapshots of one worker, and compares each with a full load."""

    def __init__(self, space: LocalSpace) -> None:
        self.space = space
        self.questions = QuestionCache(space)
        self._states = StateRecorder()
        merges = MergeCache(space.repository)
        self._take = partial(take_snapshot, space, merges, "main", TESTS, os.environ)

    def refresh(self, *, records_states: bool = True) -> Snapshot:
        full = self._take(is_read_only=True)
        narrow = self._take(is_complete=False, questions=self.questions)
        assert_same_questions(narrow, full)
        if records_states:
            self._states.record_states(self.space, WORKER, narrow)
            self._assert_nothing_was_skipped(narrow)
        return narrow

    def _assert_nothing_was_skipped(self, snapshot: Snapshot) -> None:
        db, waiting = self.space.refresh_view(), snapshot.waiting_questions
        fenced = {fence.task for fence in claims.list_fences(db, self.space.runtime.now_ms())}
        assert fenced >= task_lists.list_open_tasks_needing_newer_workers(db, waiting)
        before = task_lists.list_tasks(db, -1, ids=waiting)
        record_answer_states(self.space, to_fence=())
        after = task_lists.list_tasks(self.space.refresh_view(), -1, ids=waiting)
        assert [(task.state, task.conflicts) for task in after] == [
            (task.state, task.conflicts) for task in before
        ]


def assert_same_questions(narrow: Snapshot, full: Snapshot) -> None:
    assert narrow.list_states() == full.list_states()
    assert list(narrow.tasks.items()) == [
        (task, state) for task, state in full.tasks.items() if task in narrow.tasks
    ]
    for task, decision in narrow.queue.answers.items():
        assert decision == full.queue.answers[task]
    unfinished = {
        task for task, item in full.tasks.items() if item.state not in {"done", "dropped"}
    }
    for task in unfinished:
        assert narrow.queue.tasks[task] == full.queue.tasks[task]
        for needed in full.queue.tasks.keys() & full.queue.tasks[task].depends:
            assert needed in narrow.queue.tasks
            result = full.branch.candidate_by_task.get(needed)
            assert narrow.branch.candidate_by_task.get(needed) == result
    attempted = {item.task for item in narrow.queue.attempts}
    attempted |= {item.task for item in full.queue.attempts if item.outcome != "done"}
    attempted &= unfinished
    assert [item for item in narrow.queue.attempts if item.task in attempted] == [
        item for item in full.queue.attempts if item.task in attempted
    ]


@pytest.mark.filterwarnings("ignore:decide returned a saved answer")
@pytest.mark.parametrize("seed", SEEDS)
def test_kept_questions_follow_other_devices_and_trust(
    world: World, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    simulation = Simulation(world, seed, monkeypatch, trusted=3 - seed % 2)
    simulation.has_oracle = False
    for device in simulation.devices:
        world.git(device.space.repository, "checkout", "-q", "-B", "main")
        world.git(device.space.repository, "commit", "-q", "--allow-empty", "-m", "Start")
    first = simulation.devices[0]
    for terms in ({"lead": 1}, {}, None, None, None):
        simulation.act(first, partial(Simulation.add_question, terms=terms))
        simulation.act(first, Simulation.work if terms is not None else Simulation.add_sample)
    simulation.sync_all()
    refreshers = {device: Refresher(device.space) for device in simulation.devices}
    kept = 0
    for _ in range(60):
        device = simulation.run_step(ACTIONS)
        device.space.refresh_view()
        if not device.space.is_cut_off:
            refreshers[device].refresh(records_states=simulation.random.random() < 0.7)
            kept += len(refreshers[device].questions.kept)
    assert kept > 20


def publish_sample(life: ProjectLife, task: str, text: str) -> str:
    """Record a worker's run that answers `task`."""
    question = find_task(life.space.refresh_view(), task)
    slot = plan_run(life, task)
    sample = build_sample(question, text, hash_task_text(life.space, question))
    candidate = life.space.append(Draft(body=sample), Agent(name=f"ann{slot}")).id
    life.append(RunEnd(task=task, slot=slot, status="done", candidate=candidate))
    return candidate


def plan_run(life: ProjectLife, task: str) -> int:
    slot = len(list_runs(life.space.refresh_view(), task)) + 1
    life.append(RunPlan(task=task, slot=slot, name=f"ann{slot}", command="ann", on=()))
    return slot


def ask_person(life: ProjectLife, task: str) -> str:
    slot = plan_run(life, task)
    asked = life.append(RunQuestion(task=task, slot=slot, text="Which?"))
    life.append(RunEnd(task=task, slot=slot, status="empty"))
    return asked


class QueueEvents:
    """What workers, people and time do to a queue of questions and changes."""

    def __init__(self, life: ProjectLife, seed: int) -> None:
        self._life = life
        self._random = random.Random(seed)
        self._changes = [life.add(), life.add()]
        self._questions: list[str] = []
        self._later: list[partial[object]] = []
        """Entries that refer to an earlier entry, and mostly do not name its task."""
        for _ in range(6):
            self._add_question()

    def _add_question(self) -> None:
        depends = self._random.sample(self._life.tasks, self._random.choice((0, 0, 1, 2)))
        terms = self._random.choice(TERMS)
        question = self._life.add(wants_answer=True, depends=tuple(sorted(depends)), **terms)
        self._questions.append(question)

    def _add_sample(self, task: str) -> None:
        life = self._life
        candidate = publish_sample(life, task, self._random.choice("ab"))
        decide = partial(life.decide, task=task, candidate=candidate)
        choose = partial(life.append, ResultChosen(candidate=candidate))
        self._later += [choose, partial(decide, self._random.choice((Ruling, Rejection)))]

    def _claim(self, task: str) -> None:
        claim = self._life.append(TaskClaim(task=task, lease_s=self._random.choice((1, 100))))
        for body in (TaskRenew(claim=claim, lease_s=100), TaskRelease(claims=(claim,))):
            self._later.append(partial(self._life.append, body))

    def _ask_person(self, task: str) -> None:
        reply = RunAnswer(question=ask_person(self._life, task), text="That one.")
        self._later.append(partial(self._life.append, reply))

    def _add_goal(self, task: str) -> None:
        life = self._life
        members = (self._random.choice(life.tasks), task)
        task_set = life.append(TaskSetAdd(slot=f"goal {life.world.clock()}", tasks=members))
        for body in (GoalRound(set=task_set, question=task), TaskSetWithdraw(set=task_set)):
            self._later.append(partial(life.append, body))

    def _follow_up(self) -> None:
        if self._later:
            self._later.pop(self._random.randrange(len(self._later)))()

    def apply_one(self) -> None:
        life, rng = self._life, self._random
        task, change = rng.choice(self._questions), rng.choice(self._changes)
        other = rng.choice(life.tasks)
        events = [
            *[self._add_question] * 2,
            *[partial(self._add_sample, task)] * 4,
            *[self._follow_up] * 10,
            partial(self._claim, task),
            partial(self._ask_person, task),
            partial(self._add_goal, task),
            lambda: life.append(RunEnd(task=task, slot=plan_run(life, task), status="crashed")),
            lambda: life.append(AgentStop(task=task)),
            lambda: life.append(AgentMessage(task=task, text="Go on.")),
            lambda: life.append(TargetMove(task=other, onto=rng.choice(("main", "other")))),
            lambda: life.edit(other, state=rng.choice(("open", "done", "dropped"))),
            lambda: life.edit(other, priority=rng.randint(1, 9)),
            lambda: life.edit(task, depends=(other,)),
            lambda: life.publish(change),
            lambda: life.decide(Rejection, task=change, candidate=life.publish(change)),
            lambda: life.decide(Trust, replica=rng.randbytes(len(life.space.replica) // 2).hex()),
            *[lambda: life.world.clock.advance_ms(rng.choice((61_000, 901_000)))] * 2,
            life.space.updater.rebuild_view,
        ]
        rng.choice(events)()


@pytest.mark.parametrize("seed", SEEDS)
def test_kept_questions_follow_claims_changes_goals_and_time(
    world: World, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(joining, "RECENT_ATTEMPTS", 1)
    life = ProjectLife(world)
    events, refresher = QueueEvents(life, seed), Refresher(life.space)
    kept = 0
    for step in range(60):
        events.apply_one()
        if step % 7 == 0:  # another process replaces the stored status
            life.take_snapshot(is_complete=False)
        refresher.refresh()
        kept += len(refresher.questions.kept)
    assert kept > 20


def test_question_that_becomes_a_duplicate_is_loaded(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    life = ProjectLife(world)
    question = life.add(wants_answer=True)
    refresher = Refresher(life.space)
    refresher.refresh()
    monkeypatch.setattr(loader, "find_duplicate_tasks", lambda _space: {question: "other"})
    assert refresher.refresh().tasks[question].state == "dropped"


def test_forgotten_entries_load_every_question(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    life = ProjectLife(world)
    questions = [life.add(wants_answer=True) for _ in range(3)]
    refresher = Refresher(life.space)
    refresher.refresh()
    monkeypatch.setattr(mentions, "BATCHES_MAX", 1)
    for question in questions[:2]:
        life.edit(question, state="dropped")
    refresher.refresh()
    assert not refresher.questions.kept


def test_successful_attempts_return_with_a_claim(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(joining, "RECENT_ATTEMPTS", 1)
    life = ProjectLife(world)
    earlier, later = (life.add(wants_answer=True, lead=2) for _ in range(2))
    for question in (earlier, later):
        publish_sample(life, question, "a")
    refresher = Refresher(life.space)
    for _ in range(2):  # the first one writes the fences
        refresher.refresh()
    assert [item.task for item in refresher.refresh().queue.attempts] == [later]
    life.append(TaskClaim(task=earlier, lease_s=100))
    assert [item.task for item in refresher.refresh().queue.attempts] == [earlier, later]
