"""What the answers in the log mean for the queue's tasks and attempts."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping

from msgspec.structs import replace

from waggle.core.votes import rulings
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.workqueue.integration.model import Attempt, QueuedTask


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
    if reason := decision.malformed.get(answer):
        note = f"its answer is malformed: {reason}"
    if rejection := rulings.find_rejection(db, attempt.task, answer):
        note = f"the operator rejected it: {rejection.reason}"
    return replace(attempt, is_rejected=True, note=note)
