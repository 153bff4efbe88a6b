"""Find the task of a call of `decide`, which any trusted device may have added, or add it."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from collections.abc import Set as AbstractSet
from typing import Any

import msgspec
from msgspec.structs import replace

from waggle.agents.runs.task_text import GivenAnswer
from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.digest_cache import CachedDigest
from waggle.core.state import prompts, steps
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.candidates import get_task_id
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text, read_bare_answer
from waggle.core.winners.premises import (
    LostPremise,
    describe_changed_premise,
    describe_withdrawn_premise,
    is_corrected_since,
)
from waggle.core.winners.step_copies import check_copies
from waggle.core.winners.step_result import DecidedStep

CALLER = Agent(name="space.decide")
"""It is also the assignee of its questions, so that no worker pays for samples unasked."""


class Premise(msgspec.Struct, frozen=True, kw_only=True):
    """An earlier question, with the answer that a step builds on."""

    task: Task
    text: str
    known: CachedDigest
    """What the log said about that answer when the call began."""


def read_premises(
    space: LocalSpace, reader: AnswerReader, after: Collection[DecidedStep[Any] | str]
) -> list[Premise]:
    """Return the steps and questions in `after`, in its order.

    Raise `invalid` for one without an answer, and `failed` for one that has lost its answer.
    """
    premises = {}
    for item in after:
        if isinstance(item, DecidedStep):
            premise = _read_step(space, reader, item)
        else:
            premise = _read_question(space, reader, item)
        refuse_if_withdrawn(space, premise.known)
        premises[premise.task.id] = premise
    if isinstance(after, AbstractSet):  # its order differs from run to run
        return sorted(premises.values(), key=lambda item: steps.identify_task(item.task))
    return list(premises.values())


def _read_step(space: LocalSpace, reader: AnswerReader, step: DecidedStep[Any]) -> Premise:
    db = space.view.db
    found = list_tasks_by_id(db, [step.task])
    if not found:
        reason = f"It builds on task {shorten_id(step.task)}, which is not in this space."
        raise _build_refusal(LostPremise(reason))
    [task] = found
    known = reader.read_digest(task)
    if known.digest != step.digest or is_corrected_since(reader, task, step.candidate):
        raise _build_refusal(describe_changed_premise(db, reader, task))
    return Premise(task=task, text=step.text, known=known)


def _read_question(space: LocalSpace, reader: AnswerReader, name: str) -> Premise:
    task = find_task(space.view.db, name)
    chosen = reader.read_decision(task).chosen
    if chosen is None:
        name = shorten_id(task.id)
        raise WaggleError(
            "invalid",
            f"no agent was asked, because this step builds on task {name} (in `after`), which has "
            "no chosen answer yet",
            f"To see what that task is waiting for, run `waggle task show {name}`.",
        )
    return Premise(task=task, text=read_answer_text(space, chosen), known=reader.read_digest(task))


def list_given_answers(
    space: LocalSpace, reader: AnswerReader, premises: Sequence[Premise]
) -> list[GivenAnswer]:
    """Return `premises` as a prompt shows them."""
    given = []
    for premise in premises:
        question = premise.task
        text = premise.text
        if question.body.wants_reasoning and (chosen := reader.read_decision(question).chosen):
            text = read_bare_answer(space, question, chosen)
        given.append((question.body.title, text))
    return given


def bind_to_premises(reader: AnswerReader, body: TaskAdd, premises: Sequence[Premise]) -> TaskAdd:
    """Return `body` with a key that says which its `premises` are, and what they have concluded.

    A premise's identity covers its own premises, so nothing earlier is read.
    """
    body = replace(body, step_version=steps.STEP_VERSION)
    if not premises:
        return body
    parts = []
    for premise in premises:
        part = [steps.identify_task(premise.task), premise.known.digest + premise.known.correction]
        if not premise.task.body.step:  # its id stays when the answers before it change
            part += reader.read_text_version(premise.task).answers
        parts.append(part)
    return replace(
        body,
        step_key=steps.bind_key(body.step_key, parts),
        step_corrections=steps.hash_corrections(premise.known for premise in premises),
    )


def identify_step(body: TaskAdd, prompt: str, premises: Sequence[Premise]) -> TaskAdd:
    """Return `body` with its dependencies, and the hash by which every device finds it."""
    step = steps.hash_step(body, prompt, (premise.known.digest for premise in premises))
    chains = [premise.task.body.chain for premise in premises]
    depends = tuple(premise.task.id for premise in premises)
    return replace(body, step=step, chain=min(filter(None, chains), default=step), depends=depends)


def require_premises(space: LocalSpace, reader: AnswerReader, premises: Sequence[Premise]) -> None:
    """Raise `failed` unless each of `premises` still has the answer that the caller was given."""
    for premise in premises:
        [task] = list_tasks_by_id(space.view.db, [premise.task.id]) or [premise.task]
        now, then = reader.read_digest(task), premise.known
        if (now.digest, now.correction) != (then.digest, then.correction):
            raise _build_refusal(describe_changed_premise(space.view.db, reader, task))
        refuse_if_withdrawn(space, now)


def refuse_if_withdrawn(space: LocalSpace, known: CachedDigest) -> None:
    """Raise `failed` if the question that is `known`, or one before it, was dropped or removed."""
    if known.withdrawn:
        raise _build_refusal(describe_withdrawn_premise(space.view.db, known.withdrawn))


def refuse_if_copy_differs(space: LocalSpace, reader: AnswerReader, task: Task) -> None:
    """Raise `failed` if a person has decided otherwise on a copy of the step `task`."""
    if task.body.depends and (lost := check_copies(space.read_snapshot(), reader, [task.id])):
        raise _build_refusal(lost)


def _build_refusal(lost: LostPremise) -> WaggleError:
    message = f"the step was not decided. {lost.reason}"
    return WaggleError("failed", message.removesuffix("."), lost.next_step)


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
