"""Resuming an agent after its question was answered: its prompt and its conversation."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents.records.agent_questions import (
    AgentQuestion,
    find_question_that_started_run,
    list_questions,
)
from waggle.agents.records.runs import Run, list_runs
from waggle.agents.runs.prompt_parts import format_answers
from waggle.agents.runs.sessions import EarlierWork, build_earlier_work
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task

_ANSWER = "The answer to your question:\n\n{answer}\n\nContinue with the task."
_BASE_MOVED = (
    " Other changes were merged since you asked. Read files again before you edit them, and redo"
    " any of your edits that are missing."
)


def build_resume_prompt_and_work(
    space: LocalSpace, task: Task, run: Run, question: AgentQuestion, prompt: str
) -> tuple[str, EarlierWork | None]:
    """Return the prompt and `earlier` argument of `AttemptRunner` for a `run` after `question`.

    The agent that asked resumes its conversation and gets only the answer. The returned prompt is
    for any other agent, and for a client that has lost the conversation.
    """
    view = space.read_snapshot()
    questions = list_questions(view, task.id)
    earlier = _build_earlier_work_of_asker(space, run, question)
    return prompt + format_answers(questions), earlier if earlier.session else None


def list_questions_leading_to_run(space: LocalSpace, run: Run) -> list[tuple[Run, AgentQuestion]]:
    """Return the runs and questions that led to `run` through `waggle answer`, oldest first."""
    db = space.refresh_view()
    runs_by_slot = {
        local_run.slot: local_run for local_run in list_runs(db, run.task, space.replica)
    }
    chain: list[tuple[Run, AgentQuestion]] = []
    while question := find_question_that_started_run(db, run.task, space.replica, run.slot):
        run = runs_by_slot[question.slot]
        chain.insert(0, (run, question))
    return chain


def build_earlier_work_for_race(
    space: LocalSpace, run: Run, question: AgentQuestion, candidate: str | None, commit: str | None
) -> EarlierWork:
    """Return what `run` continues from in a race: `candidate` and its `commit`."""
    return replace(
        _build_earlier_work_of_asker(space, run, question), candidate=candidate, commit=commit
    )


def _build_earlier_work_of_asker(
    space: LocalSpace, run: Run, question: AgentQuestion
) -> EarlierWork:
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
