"""Find the task of a call of `decide`, which any trusted device may have added, or add it."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b
from typing import Any

import msgspec
from msgspec.structs import replace

from waggle.agents.runs.task_text import GivenAnswer
from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts, task_lists
from waggle.core.state.fences import update_fences
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.core.state.tasks import Task, find_task, read_task_fields
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text
from waggle.core.winners.steps import find_standing_task, list_step_tasks
from waggle.interfaces.api.step_result import DecidedStep

CALLER = Agent(name="space.decide")
"""It is also the assignee of its questions, so that no worker pays for samples unasked."""


class Premise(msgspec.Struct, frozen=True, order=True):
    """An earlier question, with the answer that a step builds on."""

    task: str
    digest: str
    chain: str
    text: str


def read_premises(space: LocalSpace, after: Sequence[DecidedStep[Any] | str]) -> list[Premise]:
    """Return the steps and questions in `after`. Raise `invalid` for one without an answer."""
    premises = {}
    for item in after:
        if isinstance(item, DecidedStep):
            premises[item.task] = Premise(item.task, item.digest, item.chain, item.text)
            continue
        task = find_task(space.refresh_view(), item)
        chosen = AnswerReader(space).read_decision(task).chosen
        if chosen is None:
            name = shorten_id(task.id)
            raise WaggleError(
                "invalid",
                f"task {name} in `after` has no chosen answer, so nothing was asked",
                f"See what it waits for with `waggle task show {name}`.",
            )
        text = read_answer_text(space, chosen)
        premises[task.id] = Premise(task.id, chosen.result, task.body.chain, text)
    return sorted(premises.values())


def list_given_answers(space: LocalSpace, premises: Sequence[Premise]) -> list[GivenAnswer]:
    """Return `premises` as a prompt shows them."""
    return [(find_task(space.view.db, item.task).body.title, item.text) for item in premises]


def identify_step(body: TaskAdd, prompt: str, premises: Sequence[Premise]) -> TaskAdd:
    """Return `body` with its dependencies, and the hash by which every device finds it."""
    # Without the check in it, adding one would return an answer that has never passed it.
    terms = (body.lead, body.schema, body.check, body.has_check_function)
    identity = (body.step_key, prompt, sorted(premise.digest for premise in premises), terms)
    step = blake2b(msgspec.json.encode(identity), digest_size=16).hexdigest()
    chain = min((premise.chain for premise in premises if premise.chain), default=step)
    return replace(body, step=step, chain=chain, depends=tuple(item.task for item in premises))


def find_or_add_task(
    space: LocalSpace, body: TaskAdd, prompt: str, premises: Sequence[Premise]
) -> list[Task]:
    """Return the tasks of the step `body`, starting with the one to continue."""
    tasks = _list_usable_tasks(space, body, premises)
    if not tasks:
        _drop_replaced_steps(space, body)
        draft = Draft(body=body, content=prompts.build_prompt_attachment(prompt))
        written = space.append(draft, CALLER)
        if not body.assignee:
            update_fences(space, [written.id])
        # Another process may have added it meanwhile. Both then continue the same one.
        tasks = _list_usable_tasks(space, body, premises)
        tasks = tasks or [find_task(space.refresh_view(), written.id)]
    if len(tasks) == 1:
        return tasks
    standing = find_standing_task(AnswerReader(space), tasks)
    return [standing, *(task for task in tasks if task is not standing)]


def _list_usable_tasks(space: LocalSpace, body: TaskAdd, premises: Sequence[Premise]) -> list[Task]:
    """Return the tasks of the step `body` whose dependencies still have the expected answers."""
    usable = []
    for task in list_step_tasks(space, body.step):
        is_own = task.body.depends == body.depends
        if is_own or has_premises(AnswerReader(space), task, premises):
            usable.append(task)
    return usable


def has_premises(reader: AnswerReader, task: Task, premises: Sequence[Premise]) -> bool:
    """Return whether the dependencies of `task` now have the answers in `premises`."""
    given = reader.read_text_version(task).answers
    return sorted(given) == sorted(premise.digest for premise in premises)


def _drop_replaced_steps(space: LocalSpace, body: TaskAdd) -> None:
    """Drop the tasks that `body` replaces because an earlier answer has changed."""
    db = space.refresh_view()
    drafts = []
    for task in task_lists.list_open_steps_with_key(db, body.chain, body.step_key):
        reader = AnswerReader(space)
        is_outdated = reader.read_text_version(task).find_outdated_candidates()
        if is_outdated and not reader.read_decision(task).tally.authors:
            seen = tuple(head.id for head in read_task_fields(db, task.id)["state"].heads)
            drafts.append(Draft(body=TaskEdit(task=task.id, over=seen, state="dropped")))
    if drafts:
        space.append_all(drafts, CALLER)
