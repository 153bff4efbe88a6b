"""Unanswered questions of agents in races. The queue's questions are part of its snapshot."""

from __future__ import annotations

from waggle.ops.call import Call
from waggle.ops.work.morning import WaitingTask
from waggle.state import runs, task_lists
from waggle.state.agent_questions import list_questions


def list_race_questions(call: Call) -> list[WaitingTask]:
    """Return the open tasks whose race here waits for an answer; `why` is the question."""
    db = call.space.fresh()
    unanswered = [
        asked for asked in list_questions(db, [call.space.replica]) if asked.answer is None
    ]
    if not unanswered:
        return []
    queue_runs = {(run.task, run.replica, run.slot) for run in runs.worked(db)}
    texts: dict[str, list[str]] = {}
    for question in unanswered:
        if (question.task, question.replica, question.slot) not in queue_runs:
            texts.setdefault(question.task, []).append(question.text)
    return [
        WaitingTask(task=task, title=title, why="\n\n".join(dict.fromkeys(texts[task])))
        for task, title in task_lists.open_titles(db, texts).items()
    ]
