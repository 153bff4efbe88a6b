"""A refresh of the working set gives the same result as loading every task."""

from __future__ import annotations

import random

import pytest
from tests.conftest import World
from tests.support.queue.project_life import TESTS, ProjectLife

from waggle.core.log.view import mentions
from waggle.core.log.view.trust import Trust
from waggle.core.state.tasks import find_task
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.interfaces.commands.landing.output import build_branch_model
from waggle.workqueue.integration import loader, refs
from waggle.workqueue.integration.commit_message import REVERT_TRAILER
from waggle.workqueue.integration.model import GATE_VERSION
from waggle.workqueue.records.branch import ResultBreaks, TreeCheck
from waggle.workqueue.scheduling import joining, status_cache
from waggle.workqueue.scheduling.snapshot import Snapshot


@pytest.fixture
def life(world: World, monkeypatch: pytest.MonkeyPatch) -> ProjectLife:
    """A project with five landed tasks, of which all but the first and the last are settled."""
    monkeypatch.setattr(joining, "RECENT_ATTEMPTS", 1)
    monkeypatch.setattr(loader, "RECENT_RESULTS", 0)
    life = ProjectLife(world)
    for index in range(5):
        life.publish(life.add(depends=(life.tasks[1],) if index == 2 else ()))
    life.land()
    assert life.refresh().settled.keys() == {*life.tasks[1:4]}
    return life


def compare_with_full_load(life: ProjectLife) -> Snapshot:
    full = life.take_snapshot(is_read_only=True)
    narrow = life.refresh()
    assert build_branch_model(life.space, narrow) == build_branch_model(life.space, full)
    assert narrow.tasks == {task: full.tasks[task] for task in narrow.tasks}
    assert narrow.for_unattended_landing().tips == full.for_unattended_landing().tips
    assert narrow.queue.failures_since_ms == full.queue.failures_since_ms
    status = status_cache.find_status(life.space.store_dir, "main")
    assert status is not None
    assert (status.landed, status.excluded) == (
        len(full.branch.landed),
        full.review_branch.excluded,
    )
    assert {task: (item.state, item.result) for task, item in status.tasks.items()} == {
        task: (item.state, item.candidate) for task, item in full.tasks.items()
    }
    return narrow


def blame(life: ProjectLife, candidate: str) -> None:
    onto = refs.find_latest_non_queue_commit(life.repository, "main")
    life.append(
        ResultBreaks(candidate=candidate, without=onto, tree=onto, gate=GATE_VERSION, onto=onto)
    )


def answer(life: ProjectLife, task: str, text: str) -> None:
    version = AnswerReader(life.space).read_text_version(find_task(life.space.view.db, task))
    body = Candidate(task=task, text=text, result=text * 40, text_hash=version.hash_with_note())
    life.decide(Ruling, task=task, candidate=life.append(body))


def apply_random_event(life: ProjectLife, rng: random.Random, last: Snapshot) -> None:
    task = rng.choice(life.tasks)
    candidate, its_task = rng.choice([*life.task_by_candidate.items()])
    digest = loader.compute_tests_digest(TESTS)
    events = [
        lambda: life.publish(life.add(), rng.choice(("", "shared"))),
        lambda: life.publish(life.add(depends=(task,))),
        lambda: life.publish(life.add(review=True), held_for=(task,)),
        lambda: life.publish(task),
        lambda: life.add(parent=task),
        lambda: answer(life, life.add(wants_answer=True, depends=(task,)), "a"),
        lambda: life.edit(task, state=rng.choice(("open", "done", "dropped"))),
        lambda: life.edit(task, title="Reworded"),
        lambda: life.decide(Rejection, task=its_task, candidate=candidate),
        lambda: life.decide(Ruling, task=its_task, candidate=candidate),
        lambda: life.decide(Trust, replica=rng.randbytes(len(life.space.replica) // 2).hex()),
        lambda: blame(life, rng.choice([candidate, *last.branch.candidates])),
        lambda: life.append(TreeCheck(tree=last.trees[-1], tests=digest, exit=rng.randrange(2))),
        lambda: life.commit(last.tip, "Squashed"),
        lambda: life.commit("main", f"Revert\n\n{REVERT_TRAILER}: {candidate}"),
        lambda: life.git("reset", "--soft", life.git("rev-list", "-3", "main").split()[-1]),
        life.space.updater.rebuild_view,
        *[life.land] * 3,
    ]
    rng.choice(events)()


@pytest.mark.parametrize("seed", range(3))
def test_working_set_matches_full_load(life: ProjectLife, seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(30):
        apply_random_event(life, rng, compare_with_full_load(life))


def test_rejection_also_reverts_settled_dependent(life: ProjectLife) -> None:
    candidates = [*life.task_by_candidate]
    life.decide(Rejection, task=life.tasks[1], candidate=candidates[1])
    assert compare_with_full_load(life).branch.reverted == tuple(candidates[1:3])


def test_settled_candidate_still_separates_two_approvals(life: ProjectLife) -> None:
    blocker = life.add()
    first, second = (life.publish(life.add(review=True, depends=(blocker,))) for _ in range(2))
    life.decide(Ruling, task=life.task_by_candidate[second], candidate=second)
    life.publish(life.add())
    life.decide(Ruling, task=life.task_by_candidate[first], candidate=first)
    life.publish(life.add())
    life.land()
    life.edit(blocker, state="done")
    assert compare_with_full_load(life).branch.candidates == (second, first)


def test_settled_rejection_still_ends_a_blame(life: ProjectLife) -> None:
    task = life.add()
    rejected, blamed = life.publish(task), life.publish(life.add())
    blame(life, blamed)
    life.decide(Rejection, task=task, candidate=rejected)
    life.edit(task, state="dropped")
    life.decide(Rejection, task=life.tasks[0], candidate=life.publish(life.tasks[0]))
    life.refresh()
    assert compare_with_full_load(life).branch.candidates == (blamed,)


def test_new_answer_reopens_settled_answers_that_used_the_old(life: ProjectLife) -> None:
    for _ in range(4):
        answer(life, life.add(wants_answer=True, depends=(life.tasks[-1],)), "a")
    life.land()
    assert life.tasks[6] in life.refresh().settled
    answer(life, life.tasks[5], "b")
    assert compare_with_full_load(life).tasks[life.tasks[6]].state == "ready"


def test_change_of_trust_loads_every_task(life: ProjectLife) -> None:
    life.decide(Trust, replica="a" * len(life.space.replica))
    assert not life.refresh().settled


def test_forgotten_entries_load_every_task(
    life: ProjectLife, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mentions, "BATCHES_MAX", 1)
    for task in life.tasks[2:]:
        life.edit(task, state="dropped")
    assert not compare_with_full_load(life).settled
