"""Unanswered questions of agents in races. The queue's questions are part of its snapshot."""

from __future__ import annotations

from waggle.commands.context import Context
from waggle.commands.worker.summary import WaitingTask
from waggle.state import runs, task_lists
from waggle.state.agent_questions import list_questions


def list_tasks_awaiting_answer(context: Context) -> list[WaitingTask]:
    """Return the open tasks whose local race waits for an answer; `why` is the question."""
    db = context.space.refresh_view()
    unanswered = [
        entry for entry in list_questions(db, [context.space.replica]) if entry.answer is None
    ]
    if not unanswered:
        return []
    queue_runs = {(run.task, run.replica, run.slot) for run in runs.list_worker_runs(db)}
    texts: dict[str, list[str]] = {}
    for question in unanswered:
        if (question.task, question.replica, question.slot) not in queue_runs:
            texts.setdefault(question.task, []).append(question.text)
    return [
        WaitingTask(task=task, title=title, why="\n\n".join(dict.fromkeys(texts[task])))
        for task, title in task_lists.read_open_titles(db, texts).items()
    ]
