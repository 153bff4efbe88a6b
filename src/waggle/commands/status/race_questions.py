"""What races leave to a person. The questions and reviews of the queue are in its snapshot."""

from __future__ import annotations

from collections.abc import Collection

from waggle.agents.races.race_status import is_race_running
from waggle.commands.context import Context
from waggle.commands.status import summary
from waggle.commands.worker.summary import WaitingTask
from waggle.ranking import candidates
from waggle.state import runs, task_lists
from waggle.state.agent_questions import list_questions
from waggle.state.fields import get_task_state_candidate
from waggle.state.tasks import list_tasks_by_id, read_task_fields
from waggle.utils.grouping import group_pairs

MAX_TASKS_RANKED = 40
"""How many tasks with candidates are ranked."""


def list_open_races(context: Context, listed: Collection[str]) -> dict[str, str]:
    """Return the titles of the open tasks whose candidates the queue does not handle, newest first.

    Races that are still running or ask for an answer, and the tasks in `listed`, are left out.
    """
    db = context.space.refresh_view()
    recent = candidates.list_newest(db, summary.RECENT_CANDIDATES)
    newest = dict.fromkeys(task for _, task in recent)
    titles = task_lists.read_open_titles(db, newest)
    queue_tasks = {*listed, *runs.filter_worker_tasks(db, titles)}
    queue_tasks.update(task.id for task in list_tasks_by_id(db, titles) if task.body.wants_answer)
    waiting = [
        task
        for task in newest
        if task in titles and task not in queue_tasks and not is_race_running(context.space, task)
    ]
    return {
        task: titles[task]
        for task in waiting[:MAX_TASKS_RANKED]
        if get_task_state_candidate(read_task_fields(db, task)) is None
    }


def list_tasks_awaiting_answer(context: Context) -> list[WaitingTask]:
    """Return the open tasks whose local race waits for an answer; `why` is the question."""
    db = context.space.refresh_view()
    unanswered = [
        entry for entry in list_questions(db, [context.space.replica]) if entry.answer is None
    ]
    if not unanswered:
        return []
    queue_runs = {(run.task, run.replica, run.slot) for run in runs.list_worker_runs(db)}
    texts = group_pairs(
        (question.task, question.text)
        for question in unanswered
        if (question.task, question.replica, question.slot) not in queue_runs
    )
    return [
        WaitingTask(task=task, title=title, why="\n\n".join(dict.fromkeys(texts[task])))
        for task, title in task_lists.read_open_titles(db, texts).items()
    ]
