"""Finds the candidate that a rejection is about."""

from __future__ import annotations

from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.workqueue.decisions.selection import find_leading_candidate
from waggle.workqueue.scheduling.status_cache import CachedTask


def find_candidate_to_reject(space: LocalSpace, task: Task, queue_task: CachedTask | None) -> str:
    """Return the candidate of `task` that `status` shows; raise `not_found`."""
    if task.body.wants_answer:
        in_review = AnswerReader(space).read_decision(task).in_review
        return (in_review or find_leading_candidate(space, task)).id
    return (queue_task.result if queue_task else None) or find_leading_candidate(space, task).id
