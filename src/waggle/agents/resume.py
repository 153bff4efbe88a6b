"""Resuming an agent after its question was answered: its prompt and its conversation."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable

from msgspec.structs import replace

from waggle.agents.sessions import EarlierWork, build_earlier_work
from waggle.space import LocalSpace
from waggle.state.agent_questions import AgentQuestion, find_resumed_question, list_questions
from waggle.state.runs import Run, list_runs
from waggle.state.tasks import Task
from waggle.view.trust import get_trusted_replicas

_ANSWER = "The answer to your question:\n\n{answer}\n\nContinue with the task."
_BASE_MOVED = (
    " Other changes were merged since you asked. Read files again before you edit them, and redo"
    " any of your edits that are missing."
)


def plan_resumption(
    space: LocalSpace, task: Task, run: Run, question: AgentQuestion, prompt: str
) -> tuple[str, EarlierWork | None]:
    """Return the prompt and `earlier` argument of `AttemptRunner` for a `run` after `question`.

    The agent that asked resumes its conversation and gets only the answer. The returned prompt is
    for any other agent, and for a client that has lost the conversation.
    """
    db = space.refresh_view()
    questions = list_questions(db, get_trusted_replicas(db, space.replica), task.id)
    earlier = _continue_conversation(space, run, question)
    return prompt + format_answers(questions), earlier if earlier.session else None


def format_answers(questions: Iterable[AgentQuestion]) -> str:
    """Return the answered `questions` as text to append to a prompt; "" if there are none."""
    exchanges = [
        f"An agent asked:\n\n{_quote(question.text)}\n\nThe operator answered:\n\n{question.answer}"
        for question in questions
        if question.answer is not None
    ]
    return "\n\n---\n\n" + "\n\n".join(exchanges) if exchanges else ""


def trace_questions(space: LocalSpace, run: Run) -> list[tuple[Run, AgentQuestion]]:
    """Return the runs and questions that led to `run` through `waggle answer`, oldest first."""
    db = space.refresh_view()
    runs_by_slot = {
        local_run.slot: local_run for local_run in list_runs(db, run.task, space.replica)
    }
    chain: list[tuple[Run, AgentQuestion]] = []
    while question := find_resumed_question(db, run.task, space.replica, run.slot):
        run = runs_by_slot[question.slot]
        chain.insert(0, (run, question))
    return chain


def plan_race_resumption(
    space: LocalSpace, run: Run, question: AgentQuestion, candidate: str | None, commit: str | None
) -> EarlierWork:
    """Return what `run` continues from in a race: `candidate` and its `commit`."""
    return replace(_continue_conversation(space, run, question), candidate=candidate, commit=commit)


def _continue_conversation(space: LocalSpace, run: Run, question: AgentQuestion) -> EarlierWork:
    local_runs = list_runs(space.refresh_view(), run.task, space.replica)
    is_local = question.replica == space.replica
    asker = next(
        (local_run for local_run in local_runs if is_local and local_run.slot == question.slot),
        None,
    )
    message = _ANSWER.format(answer=question.answer)
    if asker is not None and asker.base != run.base:
        message += _BASE_MOVED
    return build_earlier_work(space, asker, run, message)


def _quote(text: str) -> str:
    return textwrap.indent(text, "> ", lambda _line: True)
