"""The questions of racing agents, for `status`. Those of the queue are in its snapshot."""

from __future__ import annotations

from waggle.agents.races.undecided import list_unanswered_race_questions
from waggle.base.utils.grouping import group_pairs
from waggle.core.state import task_lists
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.offered_answers import (
    list_offered_answers,
)
from waggle.interfaces.commands.worker.summary import WaitingTask


def list_tasks_awaiting_answer(context: Context) -> list[WaitingTask]:
    """Return the open tasks whose local race waits for an answer; `why` is the question."""
    db = context.space.refresh_view()
    raced = list_unanswered_race_questions(context.space)
    texts = group_pairs((question.task, question.text) for question in raced)
    waiting = []
    for task, title in task_lists.read_open_titles(db, texts).items():
        why = "\n\n".join(dict.fromkeys(texts[task]))
        offered = list_offered_answers(context.space, task, why)
        waiting.append(WaitingTask(task=task, title=title, why=why, offered_answers=offered))
    return waiting
