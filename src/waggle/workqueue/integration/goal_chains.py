"""Reads the rounds of each goal, and holds the tasks of a goal that may not start yet.

A goal is a chain of rounds. Each is a set of tasks that ends in a question, and follows the
question of the round before. A person edits, pauses or drops the goal through any of its questions.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence
from hashlib import blake2b
from typing import Literal

import msgspec
from msgspec import UNSET, Struct
from msgspec.structs import replace

from waggle.agents.records.steering import list_stops
from waggle.base.actions import Reason, format_reason
from waggle.base.utils.grouping import group_by
from waggle.base.utils.parsing import decode_json
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.effect_tasks import is_foreign_write
from waggle.core.state.fields import get_task_state_candidate, is_bookkeeping, list_field_history
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.core.task_actions import build_continue_action
from waggle.workqueue.integration.model import QueuedTask
from waggle.workqueue.integration.surplus_sets import find_surplus_sets
from waggle.workqueue.records import goals, task_sets

PersonDecision = Literal["", "paused", "dropped", "closed"]
"""`closed`: the person has marked the question as done without an answer."""
TITLE_PREFIX = "Check the goal: "
"""Logs store this and `REQUEST_START`, and both are matched later, so neither can be reworded."""
REQUEST_START = "Is the goal met?"
"""Starts the part of a question's note that waggle writes."""
UNCHECKED_REASON = (
    "This task asks whether a goal is met. It starts after a worker on a trusted device has "
    "collected the results of the goal's tasks, and has run the goal's test if there is one."
)
UNSTARTABLE_REASON = (
    "This task is on hold, because the test of its goal cannot start. `waggle status` shows why, "
    "and how to correct the test."
)


class RoundTasks(Struct, frozen=True):
    """The tasks of one round, and the question that ends it."""

    tasks: tuple[str, ...]
    question: str
    set: str = ""


class GoalTest(Struct, frozen=True, kw_only=True):
    """The command that must pass for a goal to be met, and which files it takes from agents."""

    command: str
    work: tuple[str, ...] = ()
    protect: tuple[str, ...] = ()
    base: str | None = None
    """The commit that has its files, if a person has set the test after planning."""
    edits: int = 0
    """How often a person has set it or its settings."""

    @property
    def digest(self) -> str:
        """What the runs of this test record. After any edit, the test therefore runs again."""
        return blake2b(
            msgspec.json.encode(msgspec.structs.astuple(self)), digest_size=16
        ).hexdigest()


class Goal(Struct, frozen=True, kw_only=True):
    """A goal with the rounds that it has had."""

    rounds: tuple[RoundTasks, ...]
    rounds_max: int
    test: str | None
    task_tests: tuple[str, ...]
    work: tuple[str, ...] = ()
    protect: tuple[str, ...] = ()
    test_base: str | None = None
    test_edits: int = 0
    extended_at: int = 0
    """When a person last set its number of rounds."""
    closed_at: int = 0
    """When a person last closed it. They may have opened its question again since."""
    edits: int = 0
    records_closing: bool = False

    @property
    def test_terms(self) -> GoalTest | None:
        """Its test with that test's settings, if it has one."""
        if self.test is None:
            return None
        return GoalTest(
            command=self.test,
            work=self.work,
            protect=self.protect,
            base=self.test_base,
            edits=self.test_edits,
        )

    @property
    def first_question(self) -> str:
        """The question of its first round, which identifies the goal."""
        return self.rounds[0].question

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
        tasks = tuple(task for task in task_set.tasks if task != body.question)
        found = RoundTasks(tasks, body.question, task_set.id)
        if task_set.follows:
            successors[task_set.follows] = found
        else:
            firsts.append((body, found))
    edits = group_by(goals.list_edits(view), lambda edit: edit[1].question)
    listed = []
    for body, first in firsts:
        rounds = [first]
        while successor := successors.pop(rounds[-1].question, None):
            rounds.append(successor)
        planned = Goal(
            rounds=tuple(rounds),
            rounds_max=body.rounds_max,
            test=body.test,
            task_tests=body.task_tests,
            work=body.work,
            protect=body.protect,
            records_closing=body.records_closing,
        )
        listed.append(apply_edits(planned, edits.get(first.question, ())))
    return listed


def apply_edits(goal: Goal, edits: Sequence[tuple[int, goals.GoalEdit]]) -> Goal:
    """Return `goal` after `edits`, which come with their timestamps, oldest first."""
    for at, edit in edits:
        goal = replace(goal, edits=goal.edits + 1)
        if edit.rounds_max is not UNSET:
            goal = replace(goal, rounds_max=edit.rounds_max, extended_at=at)
        if edit.test is not UNSET:
            goal = replace(goal, test=edit.test, test_base=edit.base or None)
        if edit.work is not UNSET:
            goal = replace(goal, work=edit.work)
        if edit.protect is not UNSET:
            goal = replace(goal, protect=edit.protect)
        if (edit.test, edit.work, edit.protect) != (UNSET, UNSET, UNSET):
            goal = replace(goal, test_edits=goal.test_edits + 1)
        if edit.closes:
            goal = replace(goal, closed_at=at)
    return goal


def find_goal(view: ViewSnapshot, question: str) -> Goal | None:
    """Return the goal of which `question` ends a round, if there is one."""
    return next((goal for goal in list_goals(view) if question in goal.questions), None)


def read_person_decision(view: ViewSnapshot, goal: Goal) -> tuple[PersonDecision, str]:
    """Return what a person has decided about `goal`, if anything, and on which question."""
    questions = list_tasks_by_id(view.db, goal.questions)
    for question in questions:
        if question.state == "dropped" or not question.visible:
            return "dropped", question.id
        if _is_closed_by_person(view, goal, question):
            return "closed", question.id
    for question in questions:
        if any(agent is None for agent, _ in list_stops(view, question.id)):
            return "paused", question.id
    return "", goal.question


def is_done_without_answer(view: ViewSnapshot, question: Task) -> bool:
    """Return whether anyone has marked `question` as done, and has named no answer."""
    if question.state != "done":
        return False
    return get_task_state_candidate(read_task_fields(view.db, question.id, "state")) is None


def _is_closed_by_person(view: ViewSnapshot, goal: Goal, question: Task) -> bool:
    if not is_done_without_answer(view, question):
        return False
    if _has_recorded_closing(view, goal, question.id):
        return True
    closing = read_task_fields(view.db, question.id, "state")["state"].latest_head
    return not (goal.records_closing or is_foreign_write(closing, question, view.may_decide))


def _has_recorded_closing(view: ViewSnapshot, goal: Goal, question: str) -> bool:
    """Return whether a person closed `goal` with the last write to the state of `question`."""
    return goal.closed_at > read_task_fields(view.db, question, "state")["state"].latest_head.at


def is_test_waived(view: ViewSnapshot, goal: Goal) -> bool:
    """Return whether the log shows that a person, and not an agent, has closed `goal`."""
    decision, question = read_person_decision(view, goal)
    return decision == "closed" and _has_recorded_closing(view, goal, question)


def list_test_runs(
    view: ViewSnapshot, goal: Goal, failures_since_ms: int = 0
) -> list[tuple[str, goals.GoalRun]]:
    """Return the device and the body of each run of the current test of `goal`, oldest first."""
    if goal.test_terms is None:
        return []
    digest = goal.test_terms.digest
    runs = goals.list_runs(view, goal.first_question, failures_since_ms)
    return [(replica, run) for replica, run in runs if run.terms == digest]


def find_first_run(view: ViewSnapshot, goal: Goal) -> goals.GoalRun | None:
    """Return how the test of `goal` did before the work. A device that can run it best counts."""
    runs = [run for _, run in list_test_runs(view, goal) if run.is_first]
    current = [run for run in reversed(runs) if run.tree == runs[-1].tree]
    return min(current, key=lambda run: (bool(run.problem), bool(run.machine_sign)), default=None)


def hold_goal_tasks(view: ViewSnapshot, tasks: Mapping[str, QueuedTask]) -> dict[str, QueuedTask]:
    """Return `tasks`, with a hold on unchecked questions and on the work of a halted goal."""
    held = dict(tasks)
    for goal in list_goals(view):
        members = [tasks[task] for task in (*goal.tasks, goal.question) if task in tasks]
        unfinished = [task for task in members if not (task.dropped or task.done_manually)]
        if not unfinished:
            continue
        decision, decided_on = read_person_decision(view, goal)
        first_run = None if decision else find_first_run(view, goal)
        for task in unfinished:
            is_kept = decision == "dropped" and was_restored(view.db, task.id, decided_on)
            hold = "" if is_kept or task.id == decided_on else _explain_hold(decision, decided_on)
            if first_run and first_run.problem:
                hold = UNSTARTABLE_REASON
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


def was_restored(db: sqlite3.Connection, task: str, question: str) -> bool:
    """Return whether a person wants `task` done, although its goal's `question` was dropped.

    A rejection or an edit reopens a task too, so only reopening it after it was dropped counts.
    """
    writes = list_field_history(db, task, "state")
    if len(writes) < 2 or is_bookkeeping("state", writes[0]):
        return False
    goal_state = read_task_fields(db, question, "state")["state"].latest_head
    earlier_state, _ = decode_json(writes[1].value, tuple[str, str | None])
    return earlier_state == "dropped" and writes[0].at > goal_state.at


def _explain_hold(decision: PersonDecision, question: str) -> str:
    if decision == "paused":
        resume = replace(build_continue_action(question), outcome="continue the goal")
        return format_reason(
            Reason("This task is on hold, because a person has paused its goal.", (resume,))
        )
    if decision == "dropped":
        return "This task will not start, because its goal was dropped."
    return ""
