"""What people have decided on the copies of a step, which it has if two versions have asked it.

Versions up to 0.23.2 give a step another identity. The steps after it inherit the difference, so
copies are no twins, and are recognised by what they and the steps before them ask.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable
from hashlib import blake2b

from waggle.base.utils.text import shorten_id
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import steps, task_lists
from waggle.core.state.tasks import Task, list_tasks_by_id, read_added_body
from waggle.core.votes.rulings import list_decided_tasks
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.corrections import is_same_answer
from waggle.core.winners.premises import LostPremise

DescribeStep = Callable[[sqlite3.Connection, Task], str]

_LINEAGES: dict[DescribeStep, dict[str, str]] = {}
"""The results of `hash_lineage` by task, without which a chain would be read for each step."""


def is_ruled_on(db: sqlite3.Connection, reader: AnswerReader, task: Task) -> bool:
    """Return whether a person has approved or rejected an answer to `task`, or withdrawn it."""
    return steps.is_withdrawn(db, task) or bool(reader.list_past_decisions(task))


def check_copies(
    view: ViewSnapshot, reader: AnswerReader, questions: Iterable[str]
) -> LostPremise | None:
    """Return what to do if a person has decided otherwise on a copy of one of `questions`."""
    db = view.db
    pairs = task_lists.pair_with_ruled_steps(db, questions, list_decided_tasks(db))
    if not (pairs and task_lists.has_former_steps(db)):
        return None
    tasks = {task.id: task for task in list_tasks_by_id(db, set().union(*pairs))}
    for own, other in pairs:
        task, copy = tasks[own], tasks[other]
        if not (_is_copy(view, reader, task, copy) and is_ruled_on(db, reader, copy)):
            continue
        if steps.is_given_up(view, copy):
            name = shorten_id(other)
            ruling = f"A person has dropped or removed {name}."
            reopen = f"Restore that task with `waggle task edit {name} --state open`. "
            return _describe_difference(task, copy, ruling, reopen)
        answer, ruled = reader.read_decision(task).chosen, reader.read_decision(copy)
        agrees = answer and ruled.chosen and is_same_answer(task, answer, ruled.chosen)
        if ruled.is_disputed or not agrees:
            ruling = f"A person's decision on {shorten_id(other)} does not match the other task."
            return _describe_difference(task, copy, ruling)
    return None


def _describe_difference(task: Task, copy: Task, ruling: str, first_step: str = "") -> LostPremise:
    own, other = shorten_id(task.id), shorten_id(copy.id)
    return LostPremise(
        f"Two versions of waggle recorded the same step as two tasks, {own} and {other}. {ruling}",
        f"{first_step}Give both tasks the same answer, with `waggle approve {own} --text ANSWER` "
        f"and `waggle approve {other} --text ANSWER`. Then run your program again from its start.",
    )


def _is_copy(view: ViewSnapshot, reader: AnswerReader, task: Task, other: Task) -> bool:
    """Return whether `other` asks the same as `task`, after the same questions and answers."""
    db = view.db
    if hash_lineage(db, task, _hash_question) != hash_lineage(db, other, _hash_question):
        return False
    if not steps.may_have_twins(view, other):
        return False
    # Where this version has asked all steps, a different identity means a different step.
    chains = list_tasks_by_id(db, task_lists.add_all_dependencies(db, (task.id, other.id)))
    if all(item.body.step_version for item in chains if item.body.step and item.body.depends):
        return False
    own, others = reader.read_sources(task), reader.read_sources(other)
    return others.has_premises and sorted(own.premises.values()) == sorted(others.premises.values())


def _hash_question(db: sqlite3.Connection, task: Task) -> str:
    return steps.hash_without_premises(read_added_body(db, task.id))


def hash_lineage(db: sqlite3.Connection, start: Task, describe: DescribeStep) -> str:
    """Return a hash of what `describe` says about the step `start` and all steps before it.

    If it returns "" for a step, the identity of that step stands for all of this.
    This does not recurse, because a chain can be long, and edited dependencies can form a cycle.
    """
    cache = _LINEAGES.setdefault(describe, {})
    known: dict[str, str] = {}
    entered: set[str] = set()
    stack = [start]
    while stack:
        task = stack[-1]
        body = task.body
        if task.id in cache:
            known[task.id] = cache[task.id]
        elif not (body.step and body.depends and (description := describe(db, task))):
            known[task.id] = steps.identify_task(task)
        elif task.id not in entered:
            entered.add(task.id)
            stack += list_tasks_by_id(db, set(body.depends) - entered)
            continue
        elif all(item in known for item in body.depends):  # otherwise one has yet to arrive
            parts = [description, *sorted(known[item] for item in body.depends)]
            digest = blake2b(" ".join(parts).encode(), digest_size=16).hexdigest()
            known[task.id] = cache[task.id] = digest
        stack.pop()
    return known.get(start.id, start.id)
