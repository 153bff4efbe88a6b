"""Reads the rounds of each goal, and holds the tasks of a goal that may not start yet.

A goal is a chain of rounds. Each is a set of tasks that ends in a question, and follows the
question of the round before. A person edits, pauses or drops the goal through any of its questions.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.steering import list_stops
from waggle.base.utils.text import shorten_id
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.fields import get_task_state_candidate, is_bookkeeping
from waggle.core.state.tasks import list_tasks_by_id, read_task_fields
from waggle.workqueue.integration.model import QueuedTask
from waggle.workqueue.integration.surplus_sets import find_surplus_sets
from waggle.workqueue.records import goals, task_sets

PersonDecision = Literal["", "paused", "dropped", "closed"]
"""`closed`: the person has marked the question as done without an answer."""
TITLE_PREFIX = "Check the goal: "
REQUEST_START = "Is the goal met?"
"""Starts the part of a question's note that waggle writes."""
UNCHECKED_REASON = "a trusted worker checks the round's results first"


class RoundTasks(Struct, frozen=True):
    """The tasks of one round, and the question that ends it."""

    tasks: tuple[str, ...]
    question: str


class Goal(Struct, frozen=True, kw_only=True):
    """A goal with the rounds that it has had."""

    rounds: tuple[RoundTasks, ...]
    rounds_max: int
    test: str | None
    task_tests: tuple[str, ...]

    @property
    def question(self) -> str:
        """The question of its latest round."""
        return self.rounds[-1].question

    @property
    def questions(self) -> list[str]:
        return [item.question for item in self.rounds]

    @property
    def tasks(self) -> list[str]:
        """The tasks of all its rounds, without the questions that end those."""
        return [task for item in self.rounds for task in item.tasks]


def list_goals(view: ViewSnapshot) -> list[Goal]:
    """Return the goals of the devices that may decide, oldest first."""
    if not view.has_entries(goals.GOAL_FOLD.name):
        return []
    bodies = {body.set: body for body in goals.list_rounds(view)}
    surplus = find_surplus_sets(view)
    firsts: list[tuple[goals.GoalRound, RoundTasks]] = []
    successors: dict[str, RoundTasks] = {}
    for task_set in task_sets.list_sets_by_id(view, bodies):
        if task_set.is_withdrawn or task_set.id in surplus:
            continue
        body = bodies[task_set.id]
        found = RoundTasks(
            tuple(task for task in task_set.tasks if task != body.question), body.question
        )
        if task_set.follows:
            successors[task_set.follows] = found
        else:
            firsts.append((body, found))
    listed = []
    for body, first in firsts:
        rounds = [first]
        while successor := successors.pop(rounds[-1].question, None):
            rounds.append(successor)
        listed.append(
            Goal(
                rounds=tuple(rounds),
                rounds_max=body.rounds_max,
                test=body.test,
                task_tests=body.task_tests,
            )
        )
    return listed


def read_person_decision(view: ViewSnapshot, goal: Goal) -> tuple[PersonDecision, str]:
    """Return what a person has decided about `goal`, if anything, and on which question."""
    questions = list_tasks_by_id(view.db, goal.questions)
    for question in questions:
        state = read_task_fields(view.db, question.id, "state")
        if question.state == "dropped" or not question.visible:
            return "dropped", question.id
        if question.state == "done" and get_task_state_candidate(state) is None:
            return "closed", question.id
    for question in questions:
        if any(agent is None for agent, _ in list_stops(view, question.id)):
            return "paused", question.id
    return "", goal.question


def hold_goal_tasks(view: ViewSnapshot, tasks: Mapping[str, QueuedTask]) -> dict[str, QueuedTask]:
    """Return `tasks`, with a hold on unchecked questions and on the work of a halted goal."""
    held = dict(tasks)
    for goal in list_goals(view):
        members = [tasks[task] for task in (*goal.tasks, goal.question) if task in tasks]
        unfinished = [task for task in members if not (task.dropped or task.done_manually)]
        if not unfinished:
            continue
        decision, decided_on = read_person_decision(view, goal)
        for task in unfinished:
            is_kept = decision == "dropped" and was_reopened(view.db, task.id)
            hold = "" if is_kept or task.id == decided_on else _explain_hold(decision, decided_on)
            if task.id == goal.question:
                # A model without files could only repeat what the tasks' own agents claim.
                has_changes = not all(member.wants_answer for member in members)
                held[task.id] = replace(task, needs_checkout=has_changes)
                if not (hold or is_question_prepared(view, task.id)):
                    hold = UNCHECKED_REASON
            if hold:
                held[task.id] = replace(held[task.id], hold=hold)
    return held


def is_question_prepared(view: ViewSnapshot, question: str) -> bool:
    """Return whether `question` was checked, and nobody has replaced the note with its results."""
    note = read_task_fields(view.db, question, "note")["note"].latest_head
    return REQUEST_START in str(note.decoded_value) and bool(goals.list_checks(view, question))


def was_reopened(db: sqlite3.Connection, task: str) -> bool:
    """Return whether a person has set the state of the open `task`, and so wants it done."""
    write = read_task_fields(db, task, "state")["state"].latest_head
    return write.id != task and not is_bookkeeping("state", write)


def _explain_hold(decision: PersonDecision, question: str) -> str:
    if decision == "paused":
        return f"its goal is paused; `waggle remark {shorten_id(question)} TEXT` continues it"
    if decision == "dropped":
        return "its goal was dropped"
    return ""
