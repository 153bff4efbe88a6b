"""A task and its answers as their judge sees them, within one budget."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.agents.reviews import reviewer
from waggle.agents.runs import answer_budget, task_text
from waggle.agents.runs.answer_budget import ShownAnswer
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task


class JudgeMaterial(Struct, frozen=True, kw_only=True):
    """The parts of a judge's prompt."""

    task_text: str
    """The task, with the answers of its dependencies."""
    answers: list[ShownAnswer]
    """The answers to judge, in their given order."""
    attachments: tuple[str, ...]
    """The files that both name, for `query_agent`."""


def load_judge_material(space: LocalSpace, task: Task, texts: Sequence[str]) -> JudgeMaterial:
    """Return `task` and its answers `texts` for a judge, and save the answers that do not fit."""
    answers = task_text.fit_own_answers(space, task, texts)
    room = answer_budget.ANSWERS_CHARS_MAX - sum(answer.length for answer in answers)
    text = reviewer.load_task_text(space, task, room)
    given_files = task_text.list_answer_files(space, task, room)
    attachments = (*given_files, *answer_budget.list_files(answers))
    return JudgeMaterial(task_text=text, answers=answers, attachments=attachments)
