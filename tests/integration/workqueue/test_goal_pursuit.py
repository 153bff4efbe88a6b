"""What a worker does for a goal, on a store without agents."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.attention import open_context, send_notifications
from tests.support.queue.answering import answer_question
from tests.support.queue.project_life import WORKER
from tests.support.queue.pursuit import Pursuit

from waggle.agents.records.steering import AgentMessage, AgentStop
from waggle.agents.reviews.reviewer import load_task_text
from waggle.base.actions import format_actions
from waggle.core.log.format.entry import Agent
from waggle.core.state.pauses import WorkPause
from waggle.core.state.prompts import load_trusted_note
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.winners.chosen_answers import hash_task_text
from waggle.core.winners.samples import append_sample, build_sample
from waggle.interfaces.commands.attention.reader import read_attention
from waggle.workqueue.effects.answers import read_effect_answers
from waggle.workqueue.goals import rounds
from waggle.workqueue.goals.goal_status import list_goal_actions, list_goal_statuses
from waggle.workqueue.goals.pursuer import CHECKS_MAX, GoalPursuer
from waggle.workqueue.goals.results import CheckedWork, find_harness_commit
from waggle.workqueue.integration.duplicate_tasks import remove_duplicate_tasks
from waggle.workqueue.integration.goal_outcomes import is_met
from waggle.workqueue.integration.goal_runs import list_expected_failures
from waggle.workqueue.integration.surplus_sets import build_removal
from waggle.workqueue.records.goals import GoalCheck, GoalRound, find_latest_report, list_checks
from waggle.workqueue.taskfile.set_import import read_set_steps

NO = "ANSWER: no\nFOLLOW-UP: [agent:deploy] [test:touch x] Write pears"
PRIVATE_VALUE = "plum7Tree4orchard9Gate"


@pytest.fixture
def pursuit(world):
    return Pursuit(world)


def test_follow_ups_become_one_round_of_plain_tasks_and_the_rounds_are_limited(pursuit):
    pursuit.edit(pursuit.goal.question, labels=("fruit",))
    pursuit.finish_round()
    status = pursuit.answer(NO)
    GoalPursuer(pursuit.space, print).advance(pursuit.refresh(), lambda _task: False)
    (task,) = map(pursuit.read_task, pursuit.goal.rounds[1].tasks)
    body = task.body
    assert (status.state, status.round, status.tasks) == ("working", 2, 3)
    assert (body.title, body.assignee, body.tests, body.attempts) == ("Write pears", "", (), 1)
    assert (body.orders_effect, body.labels) == (False, ("fruit",))

    pursuit.finish_round()
    status = pursuit.answer(NO)
    assert (status.state, status.limit, status.round) == ("stopped", "rounds", 2)
    assert "Write pears" in status.missing[0]
    (notice,) = send_notifications(pursuit.space)
    assert (notice.event, notice.state, notice.limit) == ("goal", "stopped", "rounds")
    assert send_notifications(pursuit.space) == []


def test_the_question_waits_for_every_task_and_is_told_which_one_failed(pursuit):
    done, failing = pursuit.goal.tasks
    pursuit.publish(done)
    pursuit.work()
    assert pursuit.read_state(pursuit.goal.question) == "waiting"
    pursuit.fail(failing)
    pursuit.work()
    note = load_trusted_note(pursuit.space, pursuit.read_task(pursuit.goal.question))
    assert "- not done: Task 1\n  it failed: 3 attempts\n" in note  # not the words for people
    assert pursuit.refresh().queue.tasks[pursuit.goal.question].needs_checkout
    assert pursuit.answer("ANSWER: yes").state == "met"


def test_a_snapshot_from_before_the_check_does_not_stop_the_goal(pursuit):
    done, dropped = pursuit.goal.tasks
    pursuit.publish(done)
    pursuit.edit(dropped, state="dropped")
    old_snapshot = pursuit.refresh()
    pursuit.work()
    pursuit.pursuer.advance(old_snapshot, lambda _task: False)
    assert [goal.state for goal in list_goal_statuses(pursuit.space)] == ["working"]


def test_a_round_that_changes_nothing_is_the_last(pursuit):
    for task in pursuit.goal.tasks:
        pursuit.fail(task)
    pursuit.work()
    assert pursuit.answer(NO).limit == "unchanged"


def test_a_question_that_fails_is_not_a_yes(pursuit):
    pursuit.finish_round()
    pursuit.fail(pursuit.goal.question)
    assert pursuit.work().limit == "question_failed"


def test_a_yes_does_not_outweigh_the_test_and_an_edit_checks_again(world):
    pursuit = Pursuit(world, test="make check")
    pursuit.test_failure = "it exited with 2"
    pursuit.finish_round()
    status = pursuit.answer("ANSWER: yes")
    assert (status.state, status.limit) == ("stopped", "no_follow_up")
    assert "the answer was yes, but" in status.reason
    assert status.reason.endswith("failed with exit status 2.")
    note = load_trusted_note(pursuit.space, pursuit.read_task(pursuit.goal.question))
    assert "\nit exited with 2\n" in note
    pursuit.test_failure = ""
    pursuit.edit(pursuit.goal.question, prompt="Describe both fruits")
    assert pursuit.work().state == "working"
    assert pursuit.answer("ANSWER: yes").state == "met"


def test_the_budget_stops_a_goal_until_a_worker_has_some_again(pursuit):
    pursuit.finish_round()
    pursuit.is_over_budget = True
    status = pursuit.answer(NO)
    assert (status.limit, status.round, len(status.missing)) == ("budget", 1, 1)
    pursuit.is_over_budget = False
    assert pursuit.work().round == 2


def test_a_met_goal_stays_met_after_landing_without_being_asked_again(pursuit):
    pursuit.finish_round()
    pursuit.answer("ANSWER: yes")
    assert [notice.state for notice in send_notifications(pursuit.space)] == ["met"]
    pursuit.land()
    assert send_notifications(pursuit.space) == []
    pursuit.edit(pursuit.goal.tasks[0], priority=1)  # loads one task, and leaves the other settled
    written = pursuit.space.last_written
    assert pursuit.work().state == "met"
    assert pursuit.space.last_written is written
    pursuit.edit(pursuit.goal.tasks[0], title="A better title for what has landed")
    assert pursuit.work().state == "met"


def test_a_rejected_change_takes_the_yes_back_and_its_replacement_asks_again(pursuit):
    rejected, _ = pursuit.finish_round()
    pursuit.answer("ANSWER: yes")
    task = pursuit.goal.tasks[0]
    pursuit.decide(Rejection, task=task, candidate=rejected, reason="wrong")
    assert list_goal_statuses(pursuit.space)[0].state == "working"
    pursuit.work()
    pursuit.publish(task)
    assert pursuit.work().state == "working"
    assert pursuit.read_state(pursuit.goal.question) == "ready"


def test_a_goal_that_has_an_answer_waits_for_whoever_acts_on_its_reopened_task(pursuit):
    rejected, _ = pursuit.finish_round()
    pursuit.answer("ANSWER: yes")
    task = pursuit.goal.tasks[0]
    pursuit.decide(Rejection, task=task, candidate=rejected, reason="wrong")
    pursuit.edit(task, review=True)
    pursuit.publish(task)
    (actor,) = read_attention(open_context(pursuit.space)).next_actors
    assert (actor.who, {*actor.tasks}) == ("you", {task, pursuit.goal.question})


def test_a_paused_goal_starts_nothing_and_a_late_check_does_not_lift_the_pause(pursuit):
    first, second = pursuit.goal.tasks
    pursuit.append(AgentStop(task=pursuit.goal.question))
    assert (pursuit.work().state, pursuit.read_state(first)) == ("paused", "waiting")
    pursuit.edit(pursuit.goal.question, note="Go on")
    assert pursuit.read_state(first) == "ready"

    pursuit.publish(first)
    pursuit.publish(second)
    snapshot = pursuit.refresh()
    (due,) = pursuit.pursuer.advance(snapshot, lambda _task: False)
    pursuit.append(AgentStop(task=pursuit.goal.question))
    pursuit.pursuer.record_check(due, CheckedWork(snapshot.tip), None)
    assert pursuit.work().state == "paused"


def test_a_pause_of_all_work_adds_no_round(pursuit):
    pursuit.finish_round()
    pursuit.decide(WorkPause)
    assert pursuit.answer(NO).round == 1


def test_dropping_a_goal_drops_its_unfinished_tasks_and_keeps_its_results(pursuit):
    done, unstarted = pursuit.goal.tasks
    pursuit.publish(done)
    pursuit.edit(pursuit.goal.question, state="dropped")
    assert pursuit.work() is None
    assert [pursuit.read_state(done), pursuit.read_state(unstarted)] == ["done", "dropped"]
    pursuit.edit(unstarted, state="open")
    pursuit.work()
    assert pursuit.read_state(unstarted) == "ready"


def test_a_device_that_disagrees_about_the_results_cannot_have_the_question_asked_forever(pursuit):
    pursuit.finish_round()
    question, commit = pursuit.goal.question, pursuit.refresh().tip
    for _ in range(4):
        pursuit.append(GoalCheck(question=question, basis="0" * 32, commit=commit))
        pursuit.work()
    assert len(list_checks(pursuit.space.read_snapshot(), question)) == 4 + CHECKS_MAX
    assert "keeps finding different results" in pursuit.pursuer.given_up[question]


def test_a_round_that_the_log_refuses_stops_only_its_goal(pursuit, monkeypatch):
    pursuit.finish_round()
    answer_question(
        pursuit.space, pursuit.goal.question, "ANSWER: no\nFOLLOW-UP: Use " + PRIVATE_VALUE
    )
    monkeypatch.setenv(
        "SHOP_API_TOKEN", PRIVATE_VALUE
    )  # it is a secret only on this worker's device
    pursuit.space = pursuit.world.open_space(pursuit.repository)
    pursuit.pursuer = GoalPursuer(pursuit.space, lambda _message, _task: None)
    assert pursuit.work().round == 1
    assert "could not record the goal's progress" in pursuit.pursuer.given_up[pursuit.goal.question]


def test_an_edit_of_an_earlier_question_reaches_the_latest_one(pursuit):
    pursuit.finish_round()
    pursuit.answer(NO)
    pursuit.publish(pursuit.goal.rounds[1].tasks[0])
    pursuit.edit(pursuit.goal.questions[0], prompt="Describe three fruits")
    pursuit.edit(pursuit.goal.rounds[1].tasks[0], state="dropped")
    pursuit.work()
    assert pursuit.read_task(pursuit.goal.question).prompt == "Describe three fruits"


def test_a_round_that_was_added_twice_stays_once_with_what_follows_it(pursuit):
    pursuit.finish_round()
    answer_question(pursuit.space, pursuit.goal.question, NO)
    goal, steps = pursuit.goal, read_set_steps("- Write pears")
    asked = pursuit.read_task(goal.question)
    earlier, later = (
        rounds.add_next_round(pursuit.space, WORKER, goal, asked, steps) for _ in range(2)
    )
    assert pursuit.goal.question == earlier
    (task,) = pursuit.read_task(later).body.depends
    pursuit.publish(task)
    assert (pursuit.goal.question, pursuit.read_state(earlier)) == (later, "dropped")
    assert len(remove_duplicate_tasks(pursuit.space, WORKER)) == 2
    pursuit.edit(earlier, note="a concurrent check")
    assert remove_duplicate_tasks(pursuit.space, WORKER) == [earlier]
    assert pursuit.goal.question == later


def test_a_decision_on_a_later_round_keeps_the_copy_that_it_follows(pursuit):
    pursuit.finish_round()
    answer_question(pursuit.space, pursuit.goal.question, NO)
    goal, steps = pursuit.goal, read_set_steps("- Write pears")
    asked = pursuit.read_task(goal.question)
    earlier = rounds.add_next_round(pursuit.space, WORKER, goal, asked, steps)
    asked_again = pursuit.read_task(earlier)
    third = rounds.add_next_round(pursuit.space, WORKER, pursuit.goal, asked_again, steps)
    pursuit.append(AgentStop(task=third))
    later = rounds.add_next_round(pursuit.space, WORKER, goal, asked, steps)
    pursuit.publish(*pursuit.read_task(later).body.depends)
    assert pursuit.goal.questions[1:] == [earlier, third]


@pytest.mark.parametrize("change", ["dropped", "removed"])
def test_a_goal_is_no_longer_met_once_one_of_its_changes_is_taken_away(pursuit, change):
    pursuit.finish_round()
    pursuit.answer("ANSWER: yes")
    task = pursuit.goal.tasks[0]
    if change == "dropped":
        pursuit.edit(task, state="dropped")
    else:
        pursuit.append(build_removal(pursuit.space.read_snapshot(), task))
    assert list_goal_statuses(pursuit.space)[0].state == "working"
    assert pursuit.work().state == "working"


def test_a_tie_between_yes_and_no_gets_another_round(pursuit):
    pursuit.finish_round()
    question, space = pursuit.read_task(pursuit.goal.question), pursuit.space
    ids = []
    for author, text in (("ann", "ANSWER: yes"), ("bob", NO)):
        body = build_sample(question, text, hash_task_text(space, question))
        ids.append(append_sample(space, body, text, Agent(name=author)).id)
    pursuit.append(ResultChosen(candidate=ids[0]))
    assert pursuit.work().round == 2


def test_a_persons_note_does_not_replace_the_request_or_the_results(pursuit):
    pursuit.finish_round()
    question = pursuit.goal.question
    for note in ("Be strict.", ""):
        pursuit.edit(question, note=note)
        assert pursuit.read_state(question) == "waiting"
        pursuit.work()
        asked = load_trusted_note(pursuit.space, pursuit.read_task(question))
        assert asked.startswith(f"{note}\n\nIs the goal met?".strip())


def test_the_goals_test_comes_from_before_any_agents_unlanded_change(pursuit):
    main = pursuit.git("rev-parse", "main")
    pursuit.publish(pursuit.add(), "check.sh")
    tip = pursuit.refresh().tip
    pursuit.publish(pursuit.goal.tasks[0], base=tip)
    assert find_harness_commit(pursuit.space, pursuit.goal, tip) == main


def test_what_depends_on_a_goal_waits_until_it_is_met_and_its_last_round_has_landed(pursuit):
    first_question = pursuit.goal.question
    announcement = pursuit.add(depends=(first_question,))
    deployment = pursuit.add(assignee="deploy", depends=(first_question,))
    pursuit.finish_round()
    pursuit.answer(NO)
    pursuit.land()
    (late_change,) = pursuit.finish_round()
    assert pursuit.read_state(announcement) == "waiting"
    assert "until the goal" in pursuit.explain_effect_wait(deployment)

    assert pursuit.answer("ANSWER: yes").state == "met"
    assert pursuit.read_state(announcement) == "ready"
    late_task = pursuit.task_by_candidate[late_change]
    assert f"({late_task[:8]}) to land" in pursuit.explain_effect_wait(deployment)
    pursuit.land()
    assert pursuit.explain_effect_wait(deployment) == ""
    (answer,) = read_effect_answers(pursuit.space, pursuit.read_task(deployment))
    assert answer.text == "yes\n"

    pursuit.edit(pursuit.goal.question, note="Describe the plums too")
    assert pursuit.read_state(announcement) == "waiting"
    assert pursuit.explain_effect_wait(deployment)


@pytest.mark.parametrize("rounds_played", [1, 2])
def test_whoever_acts_next_on_a_goal_does_so_for_what_depends_on_it(pursuit, rounds_played):
    first_question = pursuit.goal.question
    announcement = pursuit.add(depends=(first_question,))
    deployment = pursuit.add(assignee="deploy", depends=(first_question,))
    for _ in range(rounds_played):
        pursuit.finish_round()
        pursuit.answer(NO)
    pursuit.refresh()

    actors = read_attention(open_context(pursuit.space)).next_actors

    (actor,) = [actor for actor in actors if pursuit.goal.question in actor.tasks]
    assert (actor.who == "you") == (rounds_played == pursuit.goal.rounds_max)
    assert {announcement, deployment} <= set(actor.tasks)


def test_a_yes_with_a_failed_test_releases_nothing_until_a_person_closes_the_goal(world):
    pursuit = Pursuit(world, test="sh goal.sh")
    pursuit.test_failure = "it exited with 1"
    question = pursuit.goal.question
    announcement = pursuit.add(depends=(question,))
    deployment = pursuit.add(assignee="deploy", depends=(question,))
    pursuit.finish_round()
    assert pursuit.answer("ANSWER: yes").state == "stopped"
    pursuit.land()
    assert pursuit.read_state(announcement) == "waiting"
    assert "until the goal" in pursuit.explain_effect_wait(deployment)

    pursuit.edit(question, state="done")  # as an import or an older version may for any agent
    assert pursuit.read_state(announcement) == "waiting"
    pursuit.close()
    assert pursuit.read_state(announcement) == "ready"
    assert pursuit.explain_effect_wait(deployment) == ""


def test_a_task_that_a_goal_needs_does_not_wait_for_that_goal(pursuit):
    pursuit.finish_round()
    addition = pursuit.add(depends=(pursuit.goal.question,))
    pursuit.answer(NO)
    pursuit.edit(pursuit.goal.question, depends=(*pursuit.goal.rounds[-1].tasks, addition))
    assert pursuit.read_state(addition) == "ready"


def test_an_agent_that_closes_an_unmet_goal_releases_nothing(pursuit):
    question = pursuit.goal.question
    announcement = pursuit.add(depends=(question,))
    deployment = pursuit.add(assignee="deploy", depends=(question,))
    pursuit.finish_round()
    assert pursuit.answer("ANSWER: no").state == "stopped"
    pursuit.land()
    pursuit.edit(question, state="done", sandboxed=True)
    assert pursuit.explain_effect_wait(deployment)
    assert pursuit.read_state(announcement) == "waiting"


def test_an_effect_runs_only_on_a_commit_on_which_the_goals_test_has_passed(world):
    pursuit = Pursuit(world, test="sh goal.sh")
    deployment = pursuit.add(assignee="deploy", depends=(pursuit.goal.question,))
    pursuit.finish_round()
    pursuit.answer("ANSWER: yes")
    pursuit.land()
    assert pursuit.explain_effect_wait(deployment) == ""

    pursuit.publish(pursuit.add())
    pursuit.land()
    assert "to run the test of the goal" in pursuit.explain_effect_wait(deployment)
    pursuit.test_failure = "it exited with 1"
    pursuit.append(pursuit.run_test("main"))
    assert "fails the test of the goal" in pursuit.explain_effect_wait(deployment)

    pursuit.close()
    assert pursuit.explain_effect_wait(deployment) == ""


def test_an_older_versions_closing_ends_a_goal_that_it_began_but_waives_no_test(world, monkeypatch):
    def build_older_round(**fields):
        return replace(GoalRound(**fields), records_closing=False)

    monkeypatch.setattr(rounds, "GoalRound", build_older_round)
    pursuit = Pursuit(world, test="sh goal.sh")
    announcement = pursuit.add(depends=(pursuit.goal.question,))
    deployment = pursuit.add(assignee="deploy", depends=(pursuit.goal.question,))
    for task in pursuit.goal.tasks:
        pursuit.publish(task)
    pursuit.land()
    pursuit.edit(pursuit.goal.question, state="done")
    assert (pursuit.work(), pursuit.read_state(announcement)) == (None, "ready")
    assert "to run the test of the goal" in pursuit.explain_effect_wait(deployment)
    pursuit.append(pursuit.run_test("main"))
    assert pursuit.explain_effect_wait(deployment) == ""


def test_a_question_that_an_agent_marks_as_done_stops_its_goal_for_a_person(pursuit):
    pursuit.finish_round()
    pursuit.edit(pursuit.goal.question, state="done")
    assert pursuit.work().cause == "marked_done"
    pursuit.edit(pursuit.goal.question, state="open")
    assert pursuit.work().state == "working"


def test_failures_are_expected_until_the_goals_changes_have_landed(world):
    pursuit = Pursuit(world, test="pytest")
    first_run = pursuit.run_test("main", is_first=True, failing=("test_goal.py",))
    pursuit.append(replace(first_run, machine_sign="nothing is listening on port 5432"))
    assert list_expected_failures(pursuit.space) == ()
    pursuit.append(first_run)
    pursuit.test_outcome = {"failing": ("what an agent's code has reported",)}
    pursuit.finish_round()
    assert pursuit.answer("ANSWER: yes").state == "met"
    assert list_expected_failures(pursuit.space) == ("test_goal.py",)
    pursuit.land()
    assert list_expected_failures(pursuit.space) == ()


def test_no_task_starts_until_the_test_can_on_some_device(world):
    pursuit = Pursuit(world, test="pytset")
    pursuit.append(pursuit.run_test("main", is_first=True, problem="the program is missing"))
    assert pursuit.work().cause == "test_cannot_start"
    assert {pursuit.read_state(task) for task in pursuit.goal.tasks} == {"waiting"}
    pursuit.append(pursuit.run_test("main", is_first=True))
    pursuit.append(pursuit.run_test("main", is_first=True, problem="it is missing elsewhere"))
    assert {pursuit.read_state(task) for task in pursuit.goal.tasks} == {"ready"}


def test_a_failure_that_no_agent_can_repair_adds_no_round_until_a_person_wants_one(world):
    pursuit = Pursuit(world, test="make coverage")
    pursuit.test_failure = "it exited with 1"
    pursuit.test_outcome = {"uncounted": ("tests/test_[new].py",)}
    pursuit.finish_round()
    status = pursuit.answer(NO)
    assert (status.state, status.round, status.cause) == ("stopped", 1, "uncounted_files")
    assert "--work 'tests/test_[[]new].py'" in format_actions(list_goal_actions(status))
    pursuit.edit_goal(rounds_max=2)
    assert pursuit.work().round == 2


def test_added_rounds_continue_a_goal_that_has_stopped_and_landed(pursuit):
    for _ in range(2):
        pursuit.finish_round()
        pursuit.answer(NO)
    pursuit.land()
    assert "--rounds 3" in format_actions(list_goal_actions(pursuit.work()))
    pursuit.edit_goal(rounds_max=3)
    status = pursuit.work()
    assert (status.state, status.round, status.rounds_max) == ("working", 3, 3)


def test_a_corrected_test_takes_the_yes_back_until_it_has_passed(world):
    pursuit = Pursuit(world, test="true")
    announcement = pursuit.add(depends=(pursuit.goal.question,))
    pursuit.finish_round()
    pursuit.answer("ANSWER: yes")
    pursuit.land()
    pursuit.edit_goal(test="make check")
    assert pursuit.read_state(announcement) == "waiting"
    pursuit.test_failure = "it exited with 2"
    assert pursuit.work().state == "working"
    assert pursuit.answer("ANSWER: yes").state == "stopped"


def test_every_agent_gets_the_current_wording_and_the_failing_tests(world):
    pursuit = Pursuit(world, test="pytest")
    pursuit.test_failure = "failing: test_pears"
    pursuit.test_outcome = {"failing": ("test_pears",), "output": "E assert 2 == 3"}
    pursuit.finish_round()
    pursuit.answer(NO)
    pursuit.edit(pursuit.goal.question, prompt="Draw the plums\nin color")
    text = load_task_text(pursuit.space, pursuit.read_task(pursuit.goal.tasks[-1]))
    assert "Describe the fruits" not in text
    for part in ("> Draw the plums\n> in color", "`pytest`", "test_pears", "E assert 2 == 3"):
        assert part in text
    assert pursuit.work().title == "Draw the plums"
    assert "plums" not in load_task_text(pursuit.space, pursuit.read_task(pursuit.add()))


def test_another_devices_run_from_before_the_work_is_not_the_latest_result(world):
    pursuit = Pursuit(world, test="pytest")
    pursuit.finish_round()
    pursuit.answer(NO)
    pursuit.test_failure = "failing: test_pears"
    pursuit.append(pursuit.run_test("main", is_first=True, failing=("test_pears",)))
    author = pursuit.read_task(pursuit.goal.tasks[-1])
    assert "It passed when it last ran" in load_task_text(pursuit.space, author)

    pursuit.edit_goal(test="pytest -x")
    pursuit.append(pursuit.run_test("main", is_first=True, failing=("test_pears",)))
    assert "has not run since other tasks changed" in load_task_text(pursuit.space, author)


@pytest.mark.parametrize("field", ["prompt", "note", "review", "message"])
def test_what_a_person_says_through_an_earlier_question_takes_the_yes_back(pursuit, field):
    pursuit.finish_round()
    pursuit.answer(NO)
    pursuit.finish_round()
    assert pursuit.answer("ANSWER: yes").state == "met"
    first, last = pursuit.goal.questions
    if field == "message":
        pursuit.append(AgentMessage(task=first, text="Draw the plums"))
    else:
        pursuit.edit(first, **{field: True if field == "review" else "Draw the plums"})
    # Its worker was apart from the person's device, so its report is the later entry.
    pursuit.append(find_latest_report(pursuit.space.read_snapshot(), last).body)
    assert not is_met(pursuit.space, pursuit.goal)

    assert pursuit.work().state == "working"
    if field in {"prompt", "note"}:  # such an edit asks the first question again
        answer_question(pursuit.space, first, NO)
        pursuit.work()
    question = pursuit.read_task(last)
    asked = question.prompt + load_trusted_note(pursuit.space, question)
    assert question.body.review if field == "review" else "Draw the plums" in asked


def test_the_rounds_of_a_no_end_when_a_yes_wins(pursuit):
    pursuit.finish_round()
    question, space = pursuit.read_task(pursuit.goal.question), pursuit.space
    assert pursuit.answer(NO).round == 2
    (needless,) = pursuit.goal.rounds[1].tasks
    body = build_sample(question, "ANSWER: yes", hash_task_text(space, question))
    late_yes = append_sample(space, body, "ANSWER: yes", Agent(name="ann")).id
    assert pursuit.work().round == 2  # a tie does not meet a goal
    pursuit.decide(Ruling, task=question.id, candidate=late_yes, reason="")
    status = pursuit.work()
    assert (status.state, status.round, pursuit.read_state(needless)) == ("met", 1, "dropped")
