"""What the answers in the log mean for the queue's tasks and attempts."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from waggle.base.utils.text import end_sentence, join_sentences
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.tasks import find_task, read_task_fields
from waggle.core.votes import rulings
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.workqueue.integration.goal_chains import list_goals
from waggle.workqueue.integration.model import Attempt, QueuedTask
from waggle.workqueue.records.routines import filter_routine_tasks


def apply_chosen_answers(
    tasks: Mapping[str, QueuedTask], decisions: Mapping[str, AnswerDecision]
) -> dict[str, QueuedTask]:
    """Return `tasks` with their own chosen answers, and those of their dependencies."""
    chosen = {task: decision.chosen.id for task, decision in decisions.items() if decision.chosen}
    applied = dict(tasks)
    for task in tasks.values():
        given = frozenset(chosen[item] for item in task.depends if item in chosen)
        if task.id in chosen:
            applied[task.id] = replace(
                task, given_answers=given, answer=chosen[task.id], done_manually=True
            )
        elif task.id in decisions and decisions[task.id].replacement:
            applied[task.id] = replace(task, dropped=True)  # even before its state says so
        elif given:
            applied[task.id] = replace(task, given_answers=given)
    return applied


def apply_answer_outcome(
    db: sqlite3.Connection, attempt: Attempt, answer: str, decision: AnswerDecision
) -> Attempt:
    """Return `attempt`, which gave `answer`, as a success unless that answer can no longer win."""
    if any(item.id == answer for item in decision.answers):
        return replace(attempt, outcome="done")
    note = "its answer is out of date, or equals a rejected one"
    explanation = (
        "The last attempt's answer was not accepted, because it is out of date or is the same as "
        "an answer that was rejected."
    )
    if reason := decision.malformed.get(answer):
        note = f"its answer is malformed: {reason}"
        explanation = f"The last attempt's answer does not have the required form: {reason}"
    if rejection := rulings.find_rejection(db, attempt.task, answer):
        note = f"the operator rejected it: {rejection.reason}"
        explanation = explain_rejection(
            "A person rejected the last attempt's answer.", rejection.reason
        )
    return replace(attempt, is_rejected=True, note=note, explanation=end_sentence(explanation))


def explain_rejection(summary: str, reason: str) -> str:
    """Return the `summary` of a person's rejection, with the first line of their `reason`."""
    first_line = reason.partition("\n")[0].strip()
    if not first_line:
        return summary
    return join_sentences(summary, f"Their reason: {first_line}")


def filter_tasks_that_may_need_no_change(view: ViewSnapshot, tasks: Collection[str]) -> set[str]:
    """Return those of `tasks` that an agent's reply completes, if it says that nothing is to do.

    A person who asks for one change expects it. But a routine's chore often has nothing to do, and
    a goal's test and check judge the result of its tasks.
    """
    if not tasks:
        return set()
    in_goal = {task for goal in list_goals(view) for task in goal.tasks if task in tasks}
    return in_goal | filter_routine_tasks(view, tasks)


def mark_no_change_replies(view: ViewSnapshot, attempts: Sequence[Attempt]) -> tuple[Attempt, ...]:
    """Return `attempts`, with the replies that complete their task marked as such."""
    replied = {attempt.task for attempt in attempts if attempt.question}
    completed = filter_tasks_that_may_need_no_change(view, replied)
    return tuple(
        replace(attempt, no_change_reply=_find_no_change_reply(view.db, attempt))
        if attempt.task in completed
        else attempt
        for attempt in attempts
    )


def _find_no_change_reply(db: sqlite3.Connection, attempt: Attempt) -> str | None:
    reply = attempt.question
    if attempt.outcome != "asked" or reply is None or not reply.is_answer:
        return None
    # Each of these shows that a person wants to decide: insisting, `--review` and reopening.
    if reply.answer is not None or find_task(db, attempt.task).body.review:
        return None
    state = read_task_fields(db, attempt.task, "state")["state"].latest_head
    if state.id != attempt.task and state.at > reply.at:
        return None
    if reply.candidate and rulings.find_rejection(db, attempt.task, reply.candidate):
        return None
    return reply.candidate
