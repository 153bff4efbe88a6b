"""An overview of the work in progress: a few items of each kind, and their counts."""

from __future__ import annotations

import sqlite3

from msgspec import Struct

from waggle.agents.records.runs import LatestCheckpoint, list_latest_checkpoints, list_race_tasks
from waggle.core.state import claims, task_lists
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.votes import candidates, rulings, votes
from waggle.core.votes.candidates import RECENT_CANDIDATES


class OpenCandidate(Struct, frozen=True):
    """A candidate of an open task that waits for votes."""

    candidate: str
    task: str
    title: str


def list_unvoted_candidates(db: sqlite3.Connection, writer: str) -> list[OpenCandidate]:
    """Return the candidates that `writer` could vote on but has not, newest first.

    Only the last RECENT_CANDIDATES are considered. They must belong to an open task without a
    ruling, be written by someone else, and not be superseded by their author.
    """
    candidate_rows = candidates.list_reviewable(db, writer, RECENT_CANDIDATES)
    titles = task_lists.read_open_titles(db, {task for _, _, task in candidate_rows})
    voted = votes.filter_voted_on(db, writer, [number for number, _, _ in candidate_rows])
    return [
        OpenCandidate(candidate, task, titles[task])
        for number, candidate, task in candidate_rows
        if task in titles and number not in voted
    ]


def count_open_candidates_and_tasks(db: sqlite3.Connection) -> tuple[int, int, bool]:
    """Return the number of open tasks' candidates and of those tasks, and whether more exist.

    Only the last RECENT_CANDIDATES are counted, and tasks with a ruling are excluded.
    """
    newest = candidates.list_newest(db, RECENT_CANDIDATES + 1)
    task_ids = {task for _, task in newest[:RECENT_CANDIDATES]}
    waiting = task_lists.read_open_titles(db, task_ids).keys() - rulings.filter_tasks_with_rulings(
        db, task_ids
    )
    count = sum(task in waiting for _, task in newest[:RECENT_CANDIDATES])
    return count, len(waiting), len(newest) > RECENT_CANDIDATES


def count_race_tasks(db: sqlite3.Connection, now_ms: int) -> dict[str, int]:
    """Count the tasks of races that are `done`, and those that are open and still `claimed`."""
    tasks = [task for task in list_tasks_by_id(db, list_race_tasks(db)) if task.visible]
    open_tasks = [task.id for task in tasks if task.state == "open"]
    return {
        "claimed": len(claims.filter_claimed_tasks(db, open_tasks, now_ms)),
        "done": sum(task.state == "done" for task in tasks),
    }


def find_last_checkpoint(db: sqlite3.Connection, task: str) -> LatestCheckpoint | None:
    """Return the best checkpoint for resuming `task`: the latest of any run."""
    return max(
        list_latest_checkpoints(db, task),
        key=lambda checkpoint: (checkpoint.at, checkpoint.writer),
        default=None,
    )
