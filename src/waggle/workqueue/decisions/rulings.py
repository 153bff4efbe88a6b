"""Finds the candidate that a rejection is about, and what else a decision changes."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import Task, read_task_fields
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.workqueue.decisions.selection import find_leading_candidate
from waggle.workqueue.scheduling.status_cache import CachedTask


def find_candidate_to_reject(space: LocalSpace, task: Task, queue_task: CachedTask | None) -> str:
    """Return the candidate of `task` that `status` shows; raise `not_found`."""
    if task.body.wants_answer:
        in_review = AnswerReader(space).read_decision(task).in_review
        return (in_review or find_leading_candidate(space, task)).id
    return (queue_task.result if queue_task else None) or find_leading_candidate(space, task).id


def build_reopen_edits(
    space: LocalSpace, tasks: Iterable[str], rejected: Collection[str]
) -> list[TaskEdit]:
    """Return an edit that reopens each of `tasks` that a `rejected` candidate completed."""
    edits = []
    for task in sorted(tasks):
        fields = read_task_fields(space.refresh_view(), task)
        if get_task_state_candidate(fields) in rejected:
            heads = tuple(head.id for head in fields["state"].heads)
            edits.append(TaskEdit(task=task, over=heads, state="open"))
    return edits
