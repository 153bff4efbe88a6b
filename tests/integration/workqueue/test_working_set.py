"""A refresh of the working set gives the same result as loading every task."""

from __future__ import annotations

import random
from collections import Counter
from unittest.mock import Mock

import pytest
from tests.conftest import World
from tests.support.queue.project_life import TESTS, WORKER, ProjectLife

from waggle.agents.records.runs import RunEnd, RunPlan, list_runs
from waggle.core.ledger.requests import OfferedEffect
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.log.view import mentions
from waggle.core.log.view.trust import Trust
from waggle.core.state.answers import AnswersUsed
from waggle.core.state.claims import TaskClaim
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import find_task, read_task_fields
from waggle.core.votes import answer_choice
from waggle.core.votes.candidates import Candidate, get_ids_by_number
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.votes.votes import Vote
from waggle.core.winners.answer_news import (
    list_answers_since,
    read_decisions,
)
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.samples import build_sample
from waggle.interfaces.commands.landing.output import build_branch_model
from waggle.interfaces.commands.states.question_state import read_question_states
from waggle.workqueue.effects.facts import FactReader, list_needed_tasks
from waggle.workqueue.integration import loader, refs
from waggle.workqueue.integration.commit_message import REVERT_TRAILER
from waggle.workqueue.integration.model import GATE_VERSION
from waggle.workqueue.records.branch import ResultBreaks, TreeCheck
from waggle.workqueue.records.targets import TargetAssign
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


def publish_answer(life: ProjectLife, task: str, text: str) -> str:
    """Record a worker's run that answers `task`."""
    db = life.space.refresh_view()
    question = find_task(db, task)
    version = AnswerReader(life.space).read_text_version(question)
    slot = len(list_runs(db, task)) + 1
    life.append(RunPlan(task=task, slot=slot, name=f"ann{slot}", command="ann", on=()))
    sample = build_sample(question, text, version.hash_with_note())
    candidate = life.space.append(Draft(body=sample), Agent(name=f"ann{slot}")).id
    life.append(RunEnd(task=task, slot=slot, status="done", candidate=candidate))
    return candidate


def finish_question(life: ProjectLife, texts: str = "aab", **fields: object) -> str:
    """Add a question with an answer for each of `texts`, as another device's worker would."""
    task = life.add(wants_answer=True, attempts=len(texts), **fields)
    first, *_ = (publish_answer(life, task, text) for text in texts)
    life.append(Vote(candidate=first, score=100))
    life.append(ResultChosen(candidate=first))
    edit = TaskEdit(task=task, over=(task,), state="done", result=first)
    life.space.append(Draft(body=edit), WORKER)
    return task


def list_answers(life: ProjectLife, task: str) -> list[str]:
    return [*get_ids_by_number(life.space.refresh_view(), task).values()]


def apply_question_event(life: ProjectLife, rng: random.Random, questions: list[str]) -> None:
    task = rng.choice(questions)
    candidate = rng.choice(list_answers(life, task))
    events = [
        lambda: questions.append(finish_question(life)),
        lambda: questions.append(finish_question(life, "a", depends=(task,))),
        lambda: life.append(TargetAssign(task=finish_question(life, "a"), onto="other")),
        lambda: life.append(TaskClaim(task=task, lease_s=5)),
        lambda: life.publish(life.add(depends=(task,))),
        lambda: life.append(ResultChosen(candidate=publish_answer(life, task, rng.choice("ab")))),
        lambda: life.append(Vote(candidate=candidate, score=0)),
        lambda: life.decide(Ruling, task=task, candidate=candidate),
        lambda: life.decide(Rejection, task=task, candidate=candidate),
        lambda: life.edit(task, state=rng.choice(("open", "done", "dropped"))),
        lambda: life.edit(task, prompt=rng.choice(("Why?", "How?"))),
        lambda: life.edit(task, depends=(rng.choice(questions),)),
        lambda: life.decide(Trust, replica=rng.randbytes(len(life.space.replica) // 2).hex()),
    ]
    rng.choice(events)()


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


@pytest.mark.parametrize("seed", range(3))
def test_finished_questions_match_full_load(life: ProjectLife, seed: int) -> None:
    rng = random.Random(seed)
    questions = [finish_question(life)]
    for _ in range(20):
        for _ in range(3):  # so that some questions change before any snapshot has seen them
            apply_question_event(life, rng, questions)
        compare_with_full_load(life)


def test_finished_questions_are_read_once(
    life: ProjectLife, monkeypatch: pytest.MonkeyPatch
) -> None:
    questions = [finish_question(life) for _ in range(8)]
    decide = Mock(wraps=answer_choice.decide_answer)
    monkeypatch.setattr(answer_choice, "decide_answer", decide)
    settled = life.refresh().settled.keys() & questions
    earlier = read_decisions(life.space)
    life.add(wants_answer=True)
    life.refresh()
    states = read_question_states(life.space)
    assert {task for task, state in states.items() if state.is_done} == {*questions}
    assert list_answers_since(life.space, earlier, {}) == ()
    reads = Counter(call.args[0].task for call in decide.call_args_list)
    assert len(settled) >= 6
    assert {reads[task] for task in settled} == {1}


def test_first_snapshot_leaves_out_finished_questions(world: World) -> None:
    life = ProjectLife(world)
    questions = [finish_question(life, "a") for _ in range(joining.RECENT_ATTEMPTS + 3)]
    snapshot = compare_with_full_load(life)
    assert len(snapshot.settled) >= 2
    assert snapshot.tasks.keys() >= {*questions[3:]}, "their attempts show the usual duration"


def test_landing_decides_between_equal_choices(life: ProjectLife) -> None:
    task = finish_question(life, "aa")
    later = list_answers(life, task)[1]
    life.append(ResultChosen(candidate=later))
    user = life.add()
    life.publish(user, text_hash="0" * 32)
    life.append(AnswersUsed(task=user, candidates=(later,), text_hash="0" * 32))
    finish_question(life)
    life.refresh()
    life.land()  # no entry of this names the question
    assert get_task_state_candidate(read_task_fields(life.space.refresh_view(), task)) == later


def test_effect_reads_the_same_facts_from_the_working_set(life: ProjectLife) -> None:
    candidates = [*life.task_by_candidate]
    life.decide(Rejection, task=life.tasks[3], candidate=candidates[3])
    life.edit(life.tasks[3], state="dropped")
    life.land()
    question = finish_question(life, depends=(life.tasks[2],))
    task = life.add(assignee="deploy", depends=(question,))
    life.publish(life.add())
    life.land()
    effect = find_task(life.space.refresh_view(), task)
    needed = list_needed_tasks(life.space, [effect])
    assert life.tasks[1] in life.refresh().settled
    narrow, full = (
        FactReader(life.space, life.merges, snapshot, {task}).read_facts(
            effect, OfferedEffect(run=("true",)), {}, ""
        )
        for snapshot in (
            life.take_snapshot(is_read_only=True, is_complete=False, including=needed),
            life.take_snapshot(is_read_only=True),
        )
    )
    assert narrow == full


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
