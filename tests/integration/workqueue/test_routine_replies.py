"""When an agent's reply that no change is needed completes a task, on a store without agents."""

from __future__ import annotations

import os

import pytest
from tests.support.queue.project_life import WORKER
from tests.support.queue.routine_life import Routine

from waggle.agents.records.agent_questions import RunAnswer, RunQuestion
from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.core.log.format.entry import Agent
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import find_task
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.publishing import Claims, publish_answer
from waggle.interfaces.commands.output.routine_text import format_routines
from waggle.workqueue.goals.rounds import GoalTerms, add_first_round
from waggle.workqueue.integration.goal_runs import list_open_goals
from waggle.workqueue.records.goals import GoalReport
from waggle.workqueue.routines.routine_status import REPLY_CHARS_MAX, list_routine_statuses
from waggle.workqueue.routines.service import RoutineContext, RoutineService

CHORE = """
[schedules.chore]
cron = "30 * * * *"
tasks = '''
[seq:1] {tags} Fix any new warnings
[seq:2] [depends:1] [answer] Report
'''
"""


class Chore(Routine):
    def start(self, tags=""):
        self.set_schedule(text=CHORE.format(tags=tags))
        self.wait(1)
        return self.list_open()[0].id

    def get(self, task):
        return find_task(self.space.refresh_view(), task)

    def reply(self, task, *, is_answer=True, reply="None."):
        """Record the reply as a worker does, and return the question's id."""
        base = self.git("rev-parse", "main")
        self.append(RunPlan(task=task, slot=1, name="bob", command="bob", base=base, on=()))
        answer = publish_answer(
            self.space, self.get(task), Agent(name="bob"), reply, claims=Claims()
        )
        text = f"Accept it:\n\n{reply}"
        body = RunQuestion(task=task, slot=1, text=text, is_answer=is_answer, candidate=answer.id)
        question = self.append(body)
        self.append(RunEnd(task=task, slot=1, status="empty"))
        return question

    def read_state(self, task):
        self.refresh()
        return self.refresh().list_states()[task]


@pytest.fixture
def chore(world):
    return Chore(world)


def test_the_reply_completes_the_task_without_ever_needing_a_person_and_is_passed_on(chore):
    task = chore.start()
    chore.reply(task)
    assert chore.take_snapshot(is_read_only=True).tasks[task].state == "waiting"
    assert (chore.read_state(task), chore.get(task).state) == ("done", "done")
    (report,) = chore.list_open()
    ((dependency, _answer),) = AnswerReader(chore.space).list_given_answers(report)
    assert dependency.id == task


def test_it_completes_a_task_of_a_goal_and_leaves_no_change_to_wait_for(chore):
    task = chore.add()
    terms = GoalTerms(text="Have no warnings", rounds_max=1)
    question = add_first_round(chore.space, WORKER, "key", terms, [task], TaskAdd(title="any"))
    chore.reply(task)
    assert chore.read_state(task) == "done"
    chore.append(GoalReport(question=question, state="met"))
    assert list_open_goals(chore.space.read_snapshot()) == []


def test_status_shows_the_reply_on_one_short_line_only_while_it_completes_the_task(chore):
    task = chore.start()
    chore.reply(task, reply="No\x1b[2J\nwarnings. " * 100)
    chore.read_state(task)
    (status,) = list_routine_statuses(chore.space)
    assert status.last_reply.isprintable()
    assert len(status.last_reply) == REPLY_CHARS_MAX
    assert f"  An agent changed nothing, and replied: {status.last_reply}" in format_routines(
        [status]
    )
    chore.edit(task, state="open")
    assert list_routine_statuses(chore.space)[0].last_reply == ""


def test_an_accepted_reply_replaces_a_change_that_conflicts_and_releases_its_dependents(chore):
    task = chore.add()
    later = chore.add(depends=(task,))
    own = chore.publish(chore.add(), "same.txt")
    chore.publish(task, "same.txt")
    chore.publish(later)
    assert chore.refresh().branch.candidates == (own,)
    reply = publish_answer(
        chore.space, chore.get(task), Agent(name="bob"), "Done.", claims=Claims()
    )
    chore.edit(task, state="done", result=reply.id)
    assert (chore.read_state(task), chore.read_state(later)) == ("done", "done")
    assert chore.get(task).state == "done"


def test_up_completes_it_without_a_worker(chore):
    task = chore.start()
    chore.reply(task)
    context = RoutineContext(environ=os.environ, sync=None, notify=print, warn=print)
    RoutineService(chore.space, context).poll()
    assert chore.get(task).state == "done"


@pytest.mark.parametrize("case", ["outside a routine", "question", "review", "reopened"])
def test_other_replies_wait_for_a_person(chore, case):
    task = chore.add() if case == "outside a routine" else chore.start()
    if case == "review":
        chore.edit(task, review=True)
    chore.reply(task, is_answer=case != "question")
    if case == "reopened":
        assert chore.read_state(task) == "done"
        chore.edit(task, state="open")
    assert chore.read_state(task) == "needs_input"


@pytest.mark.parametrize("case", ["insists", "edits"])
def test_the_reply_does_not_count_after_a_person_asks_for_more(chore, case):
    task = chore.start()
    question = chore.reply(task)
    if case == "insists":
        chore.append(RunAnswer(question=question, text="Look again."))
    else:
        chore.edit(task, prompt="Fix the errors too")
    assert chore.read_state(task) == "ready"


def test_the_reply_of_one_attempt_does_not_discard_the_change_of_another(chore):
    task = chore.start("[attempts:2]")
    chore.reply(task)
    assert chore.read_state(task) == "ready"
    candidate = chore.publish(task)
    assert chore.refresh().tasks[task].candidate == candidate
