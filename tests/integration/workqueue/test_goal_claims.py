"""What a goal's test asks of the other changes in the queue, on a store without agents."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.queue.pursuit import Pursuit

from waggle.agents.reviews.reviewer import load_task_text
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.votes.verdicts import Verdict
from waggle.workqueue.goals.goal_status import list_goal_statuses
from waggle.workqueue.integration.landing_rules import LandingRules

FROZEN = ("bench/**", "tests/test_goal.py")


@pytest.fixture
def pursuit(world):
    return Pursuit(world, test="make size")


@pytest.mark.parametrize(
    ("path", "verdict", "is_held"),
    [
        ("bench/size.py", {}, True),
        ("Bench/limit.json", {}, True),
        ("data/last.json", {}, True),
        ("limits.py", {}, True),
        ("tests/test_failing.py", {"edited_tests": ("tests/test_failing.py",)}, True),
        ("tests/test_other.py", {"edited_tests": ("tests/test_other.py",)}, False),
        ("tests/test_goal.py", {"extended_tests": ("tests/test_goal.py",)}, False),
        ("bench/test_new.py", {}, False),
        ("bench/opened.py", {}, False),
        ("shop.py", {}, False),
    ],
)
def test_only_an_edit_of_the_goals_own_test_waits_for_a_person(pursuit, path, verdict, is_held):
    for existing in ("tests/test_failing.py", "tests/test_goal.py"):
        pursuit.publish(pursuit.add(), existing)
    pursuit.land()
    pursuit.edit_goal(work=("bench/opened.py",), protect=("limits.py",))
    files = {"frozen": FROZEN, "more_frozen": ("data/last.json",)}
    failing = ("tests/test_failing.py::test_size",)
    pursuit.append(pursuit.run_test("main", is_first=True, failing=failing, **files))
    candidate = pursuit.publish(pursuit.add())
    snapshot = pursuit.refresh()
    judged = Verdict(kind="verified", reason="", **verdict)
    queued = replace(snapshot.queue.candidates[candidate], verdict=judged)
    rules = LandingRules(pursuit.space.repository, snapshot.queue, snapshot.target.commit)
    assert bool(rules.explain_required_review(queued, [path])) == is_held


def test_closing_a_goal_does_not_release_the_edit_that_was_made_to_meet_it(pursuit):
    pursuit.append(pursuit.run_test("main", is_first=True, frozen=("size.sh", "limit.txt")))
    task, other = pursuit.goal.tasks[0], pursuit.add()
    edit = pursuit.publish(task, "size.sh")
    pursuit.publish(other, "limit.txt")
    assert {pursuit.read_state(task), pursuit.read_state(other)} == {"review"}
    pursuit.close()
    assert (pursuit.read_state(task), pursuit.read_state(other)) == ("review", "done")
    pursuit.decide(Ruling, task=task, candidate=edit, reason="")
    assert pursuit.read_state(task) == "done"


@pytest.mark.parametrize("ending", ["closed", "dropped"])
def test_later_trees_need_the_test_of_a_met_goal_until_a_person_ends_it(pursuit, ending):
    pursuit.finish_round()
    pursuit.answer("ANSWER: yes")
    assert pursuit.refresh().queue.due_goals == {}
    later = pursuit.add()
    assert "`make size`, must still pass" in load_task_text(pursuit.space, pursuit.read_task(later))
    pursuit.publish(later)
    snapshot = pursuit.refresh()
    assert snapshot.queue.due_goals == {snapshot.trees[-1]: (pursuit.goal.question,)}

    pursuit.test_failure = "it exited with 1"
    pursuit.append(pursuit.run_test(snapshot.tip))
    assert pursuit.refresh().queue.failing == {snapshot.trees[-1]}
    if ending == "closed":
        pursuit.close()
    else:
        pursuit.edit(pursuit.goal.question, state="dropped")
    queue = pursuit.refresh().queue
    assert (queue.failing, queue.due_goals) == (set(), {})


def test_no_author_is_told_of_failures_that_another_task_may_have_fixed(pursuit):
    pursuit.test_failure = "failing: test_pears"
    pursuit.append(pursuit.run_test("main", is_first=True, failing=("test_pears",)))
    first, second = map(pursuit.read_task, pursuit.goal.tasks)
    assert "test_pears" in load_task_text(pursuit.space, second)
    pursuit.publish(first.id)
    assert "test_pears" not in load_task_text(pursuit.space, second)


@pytest.mark.parametrize("test", ["make size", None])
@pytest.mark.parametrize("fate", ["rejected", "dropped", "landed"])
def test_a_goal_is_checked_again_without_another_tasks_change_that_it_relied_on(world, test, fate):
    pursuit = Pursuit(world, test=test)
    other = pursuit.add()
    change = pursuit.publish(other)
    pursuit.finish_round()
    assert pursuit.answer("ANSWER: yes").state == "met"
    pursuit.test_failure = "it exited with 1"
    if fate == "landed":
        pursuit.land()
    if fate == "rejected":
        pursuit.decide(Rejection, task=other, candidate=change, reason="wrong")
    else:
        pursuit.edit(other, state="dropped")
    expected = "met" if fate == "landed" else "working"
    assert list_goal_statuses(pursuit.space)[0].state == expected
    assert pursuit.work().state == expected
    assert pursuit.read_state(pursuit.goal.question) == ("done" if fate == "landed" else "ready")


@pytest.mark.parametrize("is_dropped_first", [False, True])
def test_rejecting_a_change_of_a_dropped_goal_does_not_have_it_redone(pursuit, is_dropped_first):
    task = pursuit.goal.tasks[0]
    change = pursuit.publish(task)
    pursuit.work()
    if is_dropped_first:
        pursuit.edit(pursuit.goal.question, state="dropped")
        pursuit.work()
    pursuit.decide(Rejection, task=task, candidate=change, reason="unwanted")
    pursuit.edit(task, state="open")  # as `reject` does
    if not is_dropped_first:
        pursuit.edit(pursuit.goal.question, state="dropped")
    assert pursuit.read_state(task) == "waiting"
    pursuit.work()
    assert pursuit.read_state(task) == "dropped"
