"""What races leave to a person. The questions and reviews of the queue are in its snapshot."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Sequence

from waggle.agents.races.race_status import is_race_running
from waggle.agents.records import runs
from waggle.agents.records.agent_questions import AgentQuestion, list_questions
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.state import task_lists
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import find_task, list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates
from waggle.core.votes.candidates import RECENT_CANDIDATES

MAX_TASKS_RANKED = 40
"""How many tasks with candidates are ranked."""


def list_open_races(space: LocalSpace, listed: Collection[str]) -> dict[str, str]:
    """Return the titles of the open tasks whose candidates the queue does not handle, newest first.

    Races that are still running or ask for an answer, and the tasks in `listed`, are left out.
    """
    db = space.refresh_view()
    recent = candidates.list_newest(db, RECENT_CANDIDATES)
    newest = dict.fromkeys(task for _, task in recent)
    titles = task_lists.read_open_titles(db, newest)
    queue_tasks = {*listed, *runs.filter_worker_tasks(db, titles)}
    queue_tasks.update(task.id for task in list_tasks_by_id(db, titles) if task.body.wants_answer)
    waiting = [
        task
        for task in newest
        if task in titles and task not in queue_tasks and not is_race_running(space, task)
    ]
    return {
        task: titles[task]
        for task in waiting[:MAX_TASKS_RANKED]
        if get_task_state_candidate(read_task_fields(db, task)) is None
    }


def is_raced_candidate(db: sqlite3.Connection, candidate: str) -> bool:
    """Return whether `candidate` takes part in a race that a person started."""
    if candidates.get_origin(db, candidate).is_from_worker:
        return False
    task = candidates.get_task_id(db, candidate)
    return any(run.base is None for run in runs.list_runs(db, task))


def is_local_race(space: LocalSpace, task_id: str) -> bool:
    """Return whether this device has added the task `task_id`, and has run agents on it."""
    db = space.refresh_view()
    if get_writer_replica(find_task(db, task_id).by) != space.replica:
        return False
    return bool(runs.list_runs(db, task_id, space.replica))


def list_unanswered_race_questions(space: LocalSpace) -> list[AgentQuestion]:
    """Return the questions that agents have asked in this device's races, and nobody answered."""
    questions = list_questions(space.read_snapshot().own)
    return filter_race_questions(space, [item for item in questions if item.answer is None])


def filter_race_questions(
    space: LocalSpace, questions: Sequence[AgentQuestion]
) -> list[AgentQuestion]:
    """Return those of `questions` that were asked in a race, and not in a worker's run."""
    if not questions:
        return []
    planned = runs.list_worker_runs(space.refresh_view(), {item.task for item in questions})
    queue_runs = {(run.task, run.replica, run.slot) for run in planned}
    return [
        question
        for question in questions
        if (question.task, question.replica, question.slot) not in queue_runs
    ]
