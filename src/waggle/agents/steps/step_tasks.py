"""Find the task of a call of `decide`, which any trusted device may have added, or add it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from waggle.agents.runs.task_text import GivenAnswer
from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts, steps
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.candidates import get_task_id
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text, read_bare_answer
from waggle.core.winners.step_result import DecidedStep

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


def list_given_answers(
    space: LocalSpace, reader: AnswerReader, premises: Sequence[Premise]
) -> list[GivenAnswer]:
    """Return `premises` as a prompt shows them."""
    given = []
    for premise in premises:
        question = find_task(space.view.db, premise.task)
        text = premise.text
        if question.body.wants_reasoning and (chosen := reader.read_decision(question).chosen):
            text = read_bare_answer(space, question, chosen)
        given.append((question.body.title, text))
    return given


def identify_step(body: TaskAdd, prompt: str, premises: Sequence[Premise]) -> TaskAdd:
    """Return `body` with its dependencies, and the hash by which every device finds it."""
    step = steps.hash_step(body, prompt, (premise.digest for premise in premises))
    chain = min((premise.chain for premise in premises if premise.chain), default=step)
    return replace(body, step=step, chain=chain, depends=tuple(item.task for item in premises))


def require_premises(space: LocalSpace, reader: AnswerReader, premises: Sequence[Premise]) -> None:
    """Raise `failed` unless each of `premises` still has the answer that the caller was given."""
    for premise in premises:
        found = list_tasks_by_id(space.view.db, [premise.task])
        if not found or reader.read_digest(found[0]).digest != premise.digest:
            raise WaggleError(
                "failed",
                "the step was not decided, because an answer that it builds on has changed, that "
                f"of task {shorten_id(premise.task)}",
                "Run the chain again from its start. It repeats only the steps after that answer.",
            )


def find_task_to_continue(space: LocalSpace, reader: AnswerReader, step: str) -> Task | None:
    """Return the task of `step` that every device continues, or None if it needs a new one.

    That is the one with the chosen answer, or else the oldest.
    """
    view = space.read_snapshot()
    tasks = [
        task
        for task in steps.list_trusted_tasks(view, step)
        if not steps.is_withdrawn(view.db, task)
    ]
    usable = [task for task in tasks if _can_continue(reader.read_decision(task))]
    if len(usable) > 1 and (chosen := reader.read_decision(usable[0]).chosen):
        owner = get_task_id(view.db, chosen.id)
        usable.sort(key=lambda task: task.id != owner)
    return next(iter(usable), None)


def _can_continue(decision: AnswerDecision) -> bool:
    # The caller has the whole prompt, so it need not wait for another device's file.
    return decision.has_premises and not decision.lacks_prompt


def prepare_task(space: LocalSpace, body: TaskAdd, prompt: str) -> PendingLine:
    """Return the line that adds the task `body` for a step."""
    return space.prepare(Draft(body=body, content=prompts.build_prompt_attachment(prompt)), CALLER)
